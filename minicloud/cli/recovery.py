"""``recover``: the only command that works on a data folder instead of a server."""

from __future__ import annotations

import os
import subprocess
import sys

import click

from minicloud.cli.group import cli


@cli.command(short_help="Continue with one node after losing the quorum for good.")
@click.option("--config", type=click.Path(), metavar="FILE", help="Config file of the node, if it has one.")
@click.option("--yes", is_flag=True, help="Skip the confirmation.")
def recover(config: str | None, yes: bool) -> int:
    """Turn a stopped node into a new cluster with one member. The node keeps its data. Run this on its machine, in its working folder.

    Use this only if at least half of the voters are lost for good. Stop all other nodes, and delete their data folders. Then they
    can join again.

    \b
    cloudctl recover --config configs/node2.yaml
    """
    if config is None and not os.environ.get("MINICLOUD_NODE_ID"):
        raise click.UsageError(
            "Missing option '--config'. For a node without a config file, set its MINICLOUD_* variables."
        )
    # cloudctl must not import the node's storage code, so recovery runs in a subprocess.
    program = [sys.executable, "-m", "minicloud.service.recover", *(["--yes"] if yes else [])]
    program += [] if config is None else ["--", config]
    return subprocess.run(program, check=False).returncode
