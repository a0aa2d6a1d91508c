"""What users read in ``--help``, in ``/openapi.json`` and in the Python reference has its docstring.

The linter demands a docstring only of modules.
"""

import inspect

import click

import minicloud.client
from minicloud.cli.command import cli
from minicloud.client import arguments
from minicloud.client.api.keys import KeyMethods
from minicloud.client.runtime import Runtime
from tests import reference
from tests.support.documented import description

# The name says enough about these fields. Any other field needs a docstring.
PLAIN_FIELDS = {
    "ClusterStatusDocument": "node_id address peers cluster_id has_quorum",
    "DebugDocument": "settings",
    "LeaderChangeDocument": "old_leader old_term new_term",
    "MemberDocument": "node_id raft_addr http_addr suffrage is_leader healthy match_index lag_entries "
    "last_contact_ms id address",
    "MembersDocument": "members leader",
    "ListedTokenDocument": "name read_only create_revision backup",
    "NewTokenDocument": "name read_only create_revision backup",
    "RaftConfigDocument": "servers index",
    "RaftStatusDocument": "node_id is_leader leader_id leader_http term commit_index applied_index last_log_index "
    "snapshot_index version cluster_id",
    "ReadyDocument": "ready checks",
    "RevokedTokenDocument": "name revision",
    "RightsDocument": "read_only prefixes read_prefixes backup",
    "Section": "heading text",
    "ServerDocument": "node_id raft_addr http_addr suffrage",
    "StallDocument": "length_ms",
    "TokenBody": "name read_only",
    "TokenDocument": "name read_only create_revision backup",
    "TokensDocument": "tokens revision",
    "TopDocument": "node_id",
}

# These do what they do in any mapping, so the reference leaves them out.
MIRROR_METHODS = ("keys", "values", "items", "__getitem__", "__contains__", "__iter__")
PLAIN_METHODS = {f"{kind}.{name}" for kind in ("Mirror", "AsyncMirror") for name in MIRROR_METHODS}
PLAIN_METHODS |= {"MirrorSnapshot.__getitem__", "MirrorSnapshot.__iter__"}


def commands_in(command: click.Command, name: str):
    yield name, command
    for inner_name, inner in getattr(command, "commands", {}).items():
        yield from commands_in(inner, f"{name} {inner_name}")


def test_each_command_and_group_has_help():
    commands = dict(commands_in(cli, "cloudctl"))
    assert {"cloudctl get", "cloudctl token create"} <= commands.keys()
    assert [name for name, command in commands.items() if not command.help] == []


def test_each_route_document_and_field_is_described():
    described = description()
    routes = {f"{method} {path}": each for path, both in described["paths"].items() for method, each in both.items()}
    assert [name for name, route in routes.items() if not route["summary"]] == []
    schemas = described["components"]["schemas"]
    assert [name for name, schema in schemas.items() if not schema.get("description")] == []
    plain_fields = {
        f"{name}.{field}"
        for name, schema in schemas.items()
        for field, each in schema["properties"].items()
        if not each.get("description")
    }
    assert plain_fields == {f"{name}.{field}" for name, fields in PLAIN_FIELDS.items() for field in fields.split()}


def test_each_public_class_and_method_has_a_docstring():
    """The reference would leave out a method without one."""
    classes = [getattr(minicloud.client, name) for name in minicloud.client.__all__]
    quoted = [KeyMethods, Runtime, arguments.Leased, arguments.Fenced]
    assert [kind.__name__ for kind in (*classes, *quoted) if not kind.__doc__] == []
    plain_methods = {
        f"{kind.__name__}.{name}"
        for kind in classes
        for name, found in reference.public_members(kind)
        if (isinstance(found, property) or inspect.isfunction(found) or inspect.ismethod(found)) and not found.__doc__
    }
    assert plain_methods == PLAIN_METHODS
