"""The metrics of a node for Prometheus. ``docs/monitoring.md`` explains them to users.

The module ``counted`` counts events and renders the page for Prometheus.
``requests`` has the HTTP metrics. ``gauges`` reads the current state of the node at each scrape.
``lockless`` has a fast counter and a fast histogram.
"""

from __future__ import annotations

from minicloud.metrics.counted import Metrics
from minicloud.metrics.gauges import CredentialGauges, NodeGauges, TroubleGauges
from minicloud.metrics.requests import ConnectionCounters

__all__ = ["ConnectionCounters", "CredentialGauges", "Metrics", "NodeGauges", "TroubleGauges"]
