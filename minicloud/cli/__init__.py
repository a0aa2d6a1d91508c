"""``cloudctl``, the command line.

``main`` is the entry point. ``command`` runs one command line, and lists the modules that define commands. ``options`` and ``group`` hold
the code that commands share. A command is a plain function: ``invocation`` gives it the options and a client, and ``waiting`` lets it
wait for that client, whose reactor runs in a thread.

``output`` writes results to stdout, ``screen`` draws tables and progress bars, ``listing`` writes listings page by page, and
``status_report`` shows the status of members. ``load`` runs benchmarks, ``import_files`` reads the files of ``import`` and ``apply``,
``settings_files`` writes those of ``export --format``, and ``failures`` explains errors.

``programs`` runs the user's programs, and ``local_cluster`` the nodes of ``dev``. Both end when cloudctl dies.

Modules that need Twisted or rich are imported only when they are used, so that help and usage errors appear at once.
``startup`` shortens the imports that remain.
"""
