"""``cloudctl``, the command line.

``main`` is the entry point, ``command`` runs one command line, and ``exits`` has the exit statuses.
Each module in ``commands/`` defines a few commands; ``commands/keys.py`` has ``get`` and ``list``.
A command is a plain function: ``invocation`` gives it the options and a client, and
``reactor_thread`` lets it wait for that client, whose reactor runs in a thread. ``interrupts`` lets
Ctrl+C stop the calling script, too.

``command_table`` lists the commands by task, and imports only the one that runs. ``options`` has
the options that commands share, and ``points_in_time`` parses the times that users type.
``checks/`` previews a change, asks for confirmation, and warns if the change cannot be undone.
``console/`` reads what the user types, and ``editing/`` runs the user's editor.

``display/`` writes results and messages: tables, diffs and errors. ``formats/`` reads and writes
the files of ``import``, ``apply`` and ``export``.

``processes/`` runs the user's programs, and ``local_cluster`` the nodes of ``dev``. Both end when
cloudctl dies. ``provisioning/`` makes the folders of ``init``, and ``bench_load`` runs benchmarks.
``settings/`` turns keys into the variables of ``run``. ``rollout/`` restarts the instances of a
service one at a time when those variables change, and rolls a bad change back. ``jitter`` spreads
the retries of both. ``templates/`` renders config files and further variables from the settings.

Modules that need Twisted or rich are imported only when they are used, so that help and usage
errors appear at once. So is the client: a name such as ``minicloud.ClientError`` imports it on
first use. ``startup`` speeds up the remaining imports.
"""
