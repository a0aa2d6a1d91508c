"""``cloudctl``, the command line.

``main`` is the entry point. ``command`` runs one command line, and lists the modules that define commands. ``options`` and ``group`` hold
the code that commands share. ``session`` runs the client on a reactor.

``output`` writes results to stdout, ``screen`` draws tables and progress bars, ``listing`` writes listings page by page, and ``reports``
shows the status of members. ``load`` runs benchmarks, and ``failures`` explains errors.

``programs`` runs the user's programs, and ``local_cluster`` the nodes of ``dev``. ``tether`` ends both when cloudctl dies.

Modules that need Twisted or rich are imported only when they are used, so that help and usage errors appear at once.
"""
