"""Settings as environment variables, for ``cloudctl run``.

Begin with ``source``, which gets the keys from the cluster or from the cache. ``names`` and
``variables`` turn them into variables. ``following`` and ``restarting`` implement ``--restart``.
"""
