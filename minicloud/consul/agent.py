"""What Consul's clients ask about the cluster and about the node that they talk to."""

from __future__ import annotations

from minicloud import __version__
from minicloud.consul.api import ConsulApi, route
from minicloud.consul.documents import answer
from minicloud.consul.parsing import DATACENTER, ReadQuery, parse_read
from minicloud.consul.sessions import MIN_TTL_NS
from minicloud.http.messages import Response
from minicloud.web.request import KvRequest
from minicloud.web.rights import any_token
from minicloud.web.routing import Access


@route("GET", "/v1/status/leader", Access.OPEN, is_vital=True, begin=parse_read)
def leader(api: ConsulApi, request: KvRequest[ReadQuery]) -> Response:
    """Return the leader's Raft address, or an empty text."""
    member = api.node.leader
    return answer("" if member is None else member.raft_addr, request.options.pretty)


@route("GET", "/v1/status/peers", Access.OPEN, is_vital=True, begin=parse_read)
def peers(api: ConsulApi, request: KvRequest[ReadQuery]) -> Response:
    """Return the Raft addresses of the voters."""
    configuration = api.node.status().configuration
    voters = [member.raft_addr for member in configuration.members if configuration.is_voter(member.node_id)]
    return answer(voters, request.options.pretty)


@route("GET", "/v1/agent/self", Access.READER, begin=parse_read, rights=any_token)
def agent(api: ConsulApi, request: KvRequest[ReadQuery]) -> Response:
    """Describe this node. ``consul lock`` and ``consul watch`` need its name, and Patroni the shortest TTL."""
    name = api.node.node_id
    config = {"Datacenter": DATACENTER, "NodeName": name, "Server": True, "SessionTTLMin": MIN_TTL_NS}
    document = {"Config": config, "Member": {"Name": name}, "Meta": {"minicloud-version": __version__}}
    return answer(document, request.options.pretty)
