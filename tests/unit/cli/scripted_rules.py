"""A scripted server with rules for the history."""

from tests.support.scripted_servers import document
from tests.unit.cli.in_process import SERVER


def serve_rules(network, *rules):
    """Serve these rules, each as prefix, versions and age, and accept any change."""
    listed = [{"prefix": prefix, "versions": versions, "age": age} for prefix, versions, age in rules]
    current = document({"rules": listed, "history_bytes": 0, "max_history_bytes": 1, "groups": [], "revision": 1})
    changed = document({"changed": True, "deleted": 3, "revision": 2})
    network.serve(SERVER, always=lambda request: (current if request.method == b"GET" else changed)(request))


def changes(network):
    return [seen.method for seen in network.seen if seen.method != "GET"]
