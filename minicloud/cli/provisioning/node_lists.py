"""Computes the settings and files that list a cluster's nodes.

These are each node's ``join_url`` and ``bootstrap_expect``, and the client's servers. What the user
has added to them stays.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from urllib.parse import urlsplit

import click

from minicloud.cli.provisioning.node_configs import url_of
from minicloud.cli.provisioning.node_folders import NodeAt, NodeFolder
from minicloud.common.addresses import Address


class NodeLists:
    """``folders`` are the nodes before a change, and ``nodes`` is the whole cluster after it."""

    def __init__(self, folders: Sequence[NodeFolder], nodes: Sequence[NodeAt]) -> None:
        self._folders = folders
        self._nodes = nodes
        self._balancers = _load_balancers(folders, nodes)
        self.urls = [url_of(node.address) for node in nodes]
        former = {url for folder in folders for url in _former_urls(folder) if not self._is_balancer(url)}
        self._outdated = former - set(self.urls)

    def join_settings(self, folder: NodeFolder) -> dict[str, object]:
        """Return ``join_url`` and ``bootstrap_expect`` for a node, as far as they must change."""
        settings: dict[str, object] = {}
        present = folder.config.items("join_url")
        wanted = [url_of(node.address) for node in self._nodes if node.name != folder.name]
        wanted += [url for url in present if self._is_from_user(url)]
        if set(wanted) != set(present):
            settings["join_url"] = wanted
        # ``bootstrap_expect`` must be more than half the number of nodes. Otherwise, two groups of
        # empty nodes could each create a cluster. The safest value is the number of nodes. But we
        # keep a safe value that the user has chosen, unless the number of nodes changes.
        expected = folder.config.number("bootstrap_expect")
        count = len(self._nodes)
        may_stay = len(self._folders) == count and count // 2 < expected <= count
        if expected != count and not may_stay:
            settings["bootstrap_expect"] = count
        return settings

    def urls_without_folder(self) -> list[str]:
        """Return the nodes that some ``join_url`` lists, but that have no folder."""
        known = set(self.urls) | {url for folder in self._folders for url in _own_urls(folder)}
        listed = {url.lower().rstrip("/") for folder in self._folders for url in folder.config.items("join_url")}
        return sorted(url for url in listed - known if not self._is_from_user(url))

    def other_servers(self, lines: Sequence[str]) -> list[str]:
        """Return the servers in the client's file that are no nodes, before or after the change."""
        return [url for line in lines for url in _urls_in(line) if url not in self.urls and url not in self._outdated]

    def updated_servers(self, lines: Sequence[str]) -> list[str] | None:
        """Return the new lines of the client's file, or None if the file can stay as it is."""
        present = [url for line in lines for url in _urls_in(line)]
        if present and all(self._is_balancer(url) for url in present):
            return None
        missing = [url for url in self.urls if url not in present]
        if self._outdated.isdisjoint(present) and not missing:
            return None
        kept = []
        for line in lines:
            if self._outdated.isdisjoint(_urls_in(line)):
                kept.append(line)
            else:
                kept += [url for url in _urls_in(line) if url not in self._outdated]
        return kept + missing

    def _is_balancer(self, url: str) -> bool:
        return _host_in(url) in self._balancers

    def _is_from_user(self, url: str) -> bool:
        return "${" in url or self._is_balancer(url)


def _load_balancers(folders: Sequence[NodeFolder], nodes: Sequence[NodeAt]) -> set[str]:
    """We assume that an alias is a load balancer's if it is no node's host.

    The hosts both before and after the change count.
    """
    aliases: set[str] = set()
    for folder in folders:
        aliases.update(each.lower() for each in folder.config.items("allowed_hosts"))
        aliases.update(_certified_hosts(folder)[1:])
    aliases -= {folder.address.host for folder in folders if folder.address is not None}
    return aliases - {node.address.host for node in nodes}


def _former_urls(folder: NodeFolder) -> Iterator[str]:
    yield from folder.config.items("join_url")
    yield from _own_urls(folder)


def _own_urls(folder: NodeFolder) -> Iterator[str]:
    """If the node was moved by editing its config, its certificate still names the old host."""
    if folder.address is not None:
        yield url_of(folder.address)
        for host in _certified_hosts(folder)[:1]:
            yield url_of(Address(host, folder.address.port))


def _certified_hosts(folder: NodeFolder) -> list[str]:
    """The list is empty if the certificate cannot be read.

    A damaged certificate must not prevent a change that does not need it.
    """
    try:
        return folder.certified_hosts()
    except (OSError, click.ClickException):
        return []


def _urls_in(line: str) -> list[str]:
    if line.lstrip().startswith("#"):
        return []
    return [url for each in line.split(",") if (url := each.strip().rstrip("/"))]


def _host_in(url: str) -> str:
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""
