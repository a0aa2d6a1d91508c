"""GET /events of a real process."""

import http.client
from pathlib import Path

from tests.support.cluster import nodes_in
from tests.support.processes import START_LIMIT_S


def test_the_events_have_the_start_the_election_and_the_writes_of_a_node(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start().wait_ready()
        samples = node.json("/events?format=json")["rates"]["samples"]
        before = len(samples)  # the numbers begin with 1
        for number in range(5):
            node.put(str(number), b"value")

        def has_counted() -> bool:
            samples = node.json(f"/events?format=json&samples_after={before}")["rates"]["samples"]
            return all(any(sample[name] for sample in samples) for name in ("writes_applied_per_s", "puts_per_s"))

        node.wait_until(has_counted, "the writes are in the rates")
        document = node.json("/events?format=json")
        assert (document["cluster"]["keys"], document["cluster"]["quorum"]["up"]) == (5, 1)
        kinds = [item["kind"] for item in document["changes"]["items"]]
        assert kinds[0] == "started"
        assert "leader" in kinds


def test_an_open_stream_does_not_delay_the_stop_of_a_node(tmp_path: Path) -> None:
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("n", bootstrap_expect=1).start().wait_ready()
        connection = http.client.HTTPConnection("127.0.0.1", node.http_port, timeout=START_LIMIT_S)
        connection.request("GET", "/events")
        stream = connection.getresponse()
        assert stream.readline() == b"retry: 1000\n"
        assert node.end() == 0
        stream.read()  # raises IncompleteRead unless the node has ended the stream properly
        connection.close()
        assert "Traceback" not in node.log
