"""``GET /rights``: what the caller's token may do."""

from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import BEARER, TOKEN, new_token


def test_each_caller_learns_its_own_rights(node):
    world = RealWorld(new_cluster(), auth_token=TOKEN)
    app = new_token(world, "app", read_only=True, prefixes=["app/"])
    rights = {"role": "application", "name": "app", "read_only": True, "prefixes": ["app/"], "owner": "app"}
    rights |= {"read_prefixes": [], "backup": False, "issuer": None, "subject": None}
    assert world.ask("GET", "/rights", app, node=node).json == rights
    mixed = world.ask("GET", "/rights", new_token(world, "m", prefixes=["a/"], read_prefixes=["b/"]), node=node).json
    assert (mixed["prefixes"], mixed["read_prefixes"]) == (["a/"], ["b/"])
    assert world.ask("GET", "/rights", BEARER, node=node).json["role"] == "admin"
    assert world.ask("GET", "/rights", node=node).json["role"] == "none"
    assert world.ask("GET", "/rights", {"Authorization": "Bearer wrong"}, node=node).code == 401


def test_without_a_token_in_the_cluster_everybody_may_do_everything():
    assert RealWorld(new_cluster()).ask("GET", "/rights").json["role"] == "admin"
