"""``/events``: live information about the cluster.

Begin with ``stream``, which sends the ``overview``, the ``rates`` and the ``changes`` of the
cluster. ``polling`` and ``member_stats`` fetch what only the other members know.
"""
