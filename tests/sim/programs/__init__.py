"""Programs that use the real clients, over the real HTTP server, routes and forwarding. Promises are checked where a program sees them.

The model knows only one cluster. So if a run has a split brain, and the second cluster answers a
program, most later results of that run are not compared.

==================  ==========================================================================================
``plan``            draws the programs and faults of a seed
``lasting_plan``    does that for a seed with a lasting fault
``fleet``           starts the programs of a run, and ends them
``program``         what a program can do: call a client, and compare the result with the log
``log``             what really happened, according to the model of the store
``health``          whether the faults excuse a call that has failed
``keys``            programs that read and write keys
``reading``         programs that read page by page, at a revision, or from a node's own copy
``transfers``       programs that import and export keys
``following``       programs with watches and mirrors
``typed_settings``  programs that follow and change typed settings
``holding``         programs with locks and leases
``rivals``          programs that take turns with a lock
``newcomers``       programs with new clients, which ask a failed node first
``history``         programs that read the history, apply, forget and restore
``undoing``         a program that undoes changes
``reviewing``       programs that undo and apply what a dry run has shown
``copying``         programs that copy and move keys and folders
``copy_model``      what a copy or a move must do
``merging``         programs that change a few keys of those folders at once
``directories``     programs that make several of those folders exact at once
``paging``          programs that read the past in pages
``ages``            which moments an age may mean
``tokens``          programs whose tokens are replaced and revoked
``consul``          programs that speak Consul's API
``together``        a program whose writes a follower forwards in a batch
``patient``         a program without a timeout of its own
``late``            programs whose first attempt arrives after a refusal or a release
``plain_http``      programs that choose their node, Idempotency-Key and fence, as with curl
``queueing``        a program whose tasks wait for one lock
``ordering_plan``   adds the programs of these three modules to a plan
``observing``       a program that runs ``top``
``forwarding``      checks that no forwarded request waits for a former leader
``leaderless``      checks that a node that has lost its leader lets its clients go
``faults``          the faults that only these runs have
``lasting``         faults of a minority that last for up to three minutes
``hosts``           the machines of the programs
``servers``         the HTTP ports of the nodes
``reactor``         Twisted's reactor and asyncio's event loop, on simulated time and connections
``tcp``             those connections
==================  ==========================================================================================
"""
