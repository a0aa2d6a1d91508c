"""Shows the status of each member, once or until Ctrl+C."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from attrs import asdict, evolve

from minicloud import __version__
from minicloud.cli import exits
from minicloud.cli.display import output
from minicloud.cli.invocation import Invocation
from minicloud.cli.waiting import sleep, wait
from minicloud.shipped import installed_guide
from minicloud.text import printable, size
from minicloud.verdict import NO_RESPONSE, STORE_WARNING_PERCENT, Observed, Verdict, different_clusters, judge

if TYPE_CHECKING:
    from minicloud.client import NodeReport

_COLUMNS = ("node", "state", "term", "commit", "applied", "leader", "last contact", "uptime", "http", "note")
_OPTIONAL_COLUMNS = ("applied", "uptime", "term", "last contact", "commit", "http")
"""Columns that a narrow terminal drops, in this order."""

_Updates = Iterator[tuple[Sequence["NodeReport"], str]]
"""The latest reports, each time with the error that has kept them from being updated, or an empty string."""


def write(chosen: str | None, reports: Sequence[NodeReport]) -> None:
    """Write the reports in the chosen format."""
    if chosen == "json":
        output.write_json(_document(reports))
    else:
        output.write_rows(chosen, _COLUMNS, *_rows(reports), _OPTIONAL_COLUMNS)
        if line := _store_line(reports):
            output.write_message(line)


def write_verdict(chosen: str | None, reports: Sequence[NodeReport] | None) -> None:
    """Write the verdict and the next step as a message. In JSON, they are part of the reports."""
    if chosen != "json":
        output.write_message(verdict_lines(reports))


def _verdict(reports: Sequence[NodeReport]) -> Verdict:
    return judge([_observed(report) for report in reports])


def _observed(report: NodeReport) -> Observed:
    seen = Observed(report.node_id, "", report.status, report.status is not None, cluster_id=report.cluster_id)
    if (member := report.member) is None:
        return seen
    return evolve(seen, suffrage=member.suffrage, healthy=member.healthy, lag_entries=member.lag_entries)


def verdict_lines(reports: Sequence[NodeReport] | None, *, for_others: bool = False) -> str:
    """Return the verdict and the next step as text. ``reports`` is None if no server has responded.

    ``for_others``: the text is read elsewhere, so the guide gets no address.
    """
    verdict = NO_RESPONSE if reports is None else _verdict(reports)
    lines = [f"Verdict: {_sentences(verdict)}", *(f"Also: {_sentences(each)}" for each in verdict.also)]
    if verdict.next_step:
        guide = verdict.guide if for_others else _address(verdict.guide, reports or ())
        lines.append(f"Next: {verdict.next_step} See {guide}")
    return "\n".join(map(printable, lines))


def _address(guide: str, reports: Sequence[NodeReport]) -> str:
    """Return where a guide opens. A node of another version may lack the section, or serve no docs."""
    servers = [report.server for report in reports if (report.status or {}).get("version") == __version__]
    return f"{servers[0]}/{guide}" if servers else installed_guide(guide)


def _sentences(verdict: Verdict) -> str:
    return ". ".join(filter(None, (verdict.title, verdict.survives, verdict.text)))


def _store_line(reports: Sequence[NodeReport]) -> str:
    """Return how full the store is, preferably as the leader sees it. Return an empty string if no member says."""
    for node in sorted(map(_observed, reports), key=lambda node: node.text("state") != "Leader"):
        used, limit = node.number("store_bytes"), node.number("max_store_bytes") or 0
        if used is None:
            continue
        if limit <= 0:
            return f"Store: {size(used)}, no limit."
        percent = 100 * used // limit
        advice = " Writes that do not fit are rejected: delete keys, or raise max_store_bytes."
        return (
            f"Store: {size(used)} of {size(limit)} ({percent} %).{advice if percent >= STORE_WARNING_PERCENT else ''}"
        )
    return ""


def is_healthy(reports: Sequence[NodeReport]) -> bool:
    """Return whether every member is up, and all follow the same leader."""
    leaders = {report.status and report.status.get("leader_id") for report in reports}
    return len(leaders) == 1 and all(leaders) and not any(map(_note, reports))


def fork(reports: Sequence[NodeReport]) -> str:
    """Return a message if the nodes are in different clusters, otherwise an empty string."""
    return printable(different_clusters([_observed(report) for report in reports]))


def watch(ctl: Invocation, interval_s: float) -> int:
    """Update the reports until the user stops the program. Return the exit status."""
    with suppress(KeyboardInterrupt):
        if output.list_format(ctl.options.output) == "table" and output.is_terminal():
            _redraw(_updates(ctl, interval_s), interval_s)
        else:
            _append(_updates(ctl, interval_s), ctl.options.output)
    return exits.INTERRUPTED


def _updates(ctl: Invocation, interval_s: float) -> _Updates:
    """Poll the status. If the first request fails, raise its error. Later errors are only shown, because the cluster may recover."""
    reports = wait(ctl.client.status())
    from minicloud.cli.display.failures import explain  # after the client, which loads Twisted in the fastest way
    from minicloud.client import ClientError

    failure = ""
    while True:
        yield reports, failure
        sleep(interval_s)
        try:
            reports, failure = wait(ctl.client.status()), ""
        except ClientError as error:
            failure = printable(explain(error).message)


def _redraw(updates: _Updates, interval_s: float) -> None:
    """Replace the old reports on the terminal."""
    from minicloud.cli.display import screen

    with screen.live() as show:
        for reports, failure in updates:
            rows, styles = _rows(reports)
            table = screen.fitted(_COLUMNS, output.cells(rows), styles, _OPTIONAL_COLUMNS)
            if failure:
                show(table, f"Out of date: {failure}", output.BAD)
            else:
                footer = f"{_store_line(reports)} Updated every {interval_s:g} s. Ctrl+C stops."
                show(table, f"{footer.lstrip()}\n{verdict_lines(reports)}", output.NORMAL)


def _append(updates: _Updates, chosen: str | None) -> None:
    """Write the new reports below the old ones, for files and programs. In JSON, each update is one line."""
    for number, (reports, failure) in enumerate(updates):
        if failure:
            output.write_message(f"cloudctl: {failure}")
        elif chosen == "json":
            output.write_line(json.dumps(_document(reports)))
        else:
            output.write_text("\n" if number else "")
            write(chosen, reports)
            write_verdict(chosen, reports)


def _document(reports: Sequence[NodeReport]) -> dict[str, Any]:
    return {
        "members": [
            {
                "node_id": report.node_id,
                "server": report.server,
                "reachable": report.status is not None,
                "reason": report.reason,
                "status": report.status,
            }
            for report in reports
        ],
        "verdict": asdict(_verdict(reports)),
    }


def _rows(reports: Sequence[NodeReport]) -> tuple[list[tuple[object, ...]], list[str]]:
    is_forked = bool(fork(reports))
    return [_row(report, is_forked) for report in reports], [_style(report) for report in reports]


def _row(report: NodeReport, is_forked: bool) -> tuple[object, ...]:
    http = report.server.partition("://")[2]
    if report.status is None:
        return (report.node_id, "unreachable", *[None] * 6, http, _note(report))
    status = report.status
    numbers = (status.get(name) for name in ("term", "commit_index", "applied_index"))
    contact = output.milliseconds(status.get("last_contact_ms"))
    age = output.duration(status.get("uptime_seconds"))
    cluster = f"in cluster {report.cluster_id}" if is_forked and report.cluster_id else ""
    note = _note(report) or _warning(_observed(report)) or cluster
    return (report.node_id, status.get("state"), *numbers, status.get("leader_id"), contact, age, http, note)


def _note(report: NodeReport) -> str:
    """Return the member's problem, or an empty string."""
    if report.status is None:
        return report.reason
    if report.status.get("node_id") != report.node_id:
        return f"this address belongs to {report.status.get('node_id')}"
    return report.status.get("problem") or ""


def _warning(node: Observed) -> str:
    """Return the node's warnings about other clusters, or about machines that use a member's id. They do not make it unhealthy."""
    ids = ", ".join(node.texts("refused_ids"))
    refused = ids and f"Another machine runs as {ids}, and is refused: it is a copy, or its id was taken over. Stop it."
    return " ".join(map(str, node.entries("other_clusters").values())) or refused


def _style(report: NodeReport) -> str:
    if report.status is None or report.status.get("problem"):
        return output.BAD
    return output.GOOD if report.status.get("state") == "Leader" else output.NORMAL
