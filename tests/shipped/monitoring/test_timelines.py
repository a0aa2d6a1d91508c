"""The state timelines of the Grafana dashboard."""

from tests.shipped.monitoring.expressions import panels


def test_a_timeline_takes_its_colours_from_its_labels() -> None:
    """With colours from thresholds, Grafana shows the thresholds' ranges instead of the labels."""
    timelines = [panel["fieldConfig"]["defaults"] for panel in panels() if panel["type"] == "state-timeline"]
    assert timelines
    for timeline in timelines:
        assert timeline["color"]["mode"] != "thresholds"
        assert all("color" in label for mapping in timeline["mappings"] for label in mapping["options"].values())
