"""A node reports what the HTTP layer needs to stop a revoked token, and to refuse a delayed restore."""

from minicloud.kv.commands import CreateToken, RevokeToken
from tests.sim.stage import SMALL, Traffic, elect, fall_behind, propose_directly, settle, some_follower, world_of


def test_a_revocation_is_reported_before_it_is_acknowledged():
    world = world_of(voters=1)
    node = elect(world).node
    propose_directly(world, CreateToken("app", bytes(32)))
    events = []
    node.when_tokens_removed(lambda: events.append("reported"))
    node.submit(RevokeToken("app"), 1.0, lambda _outcome: events.append("acknowledged"))
    world.run(0.02)
    assert events == ["reported", "acknowledged"]


def test_a_snapshot_counts_as_a_revocation_and_as_a_restore_because_it_may_hide_both():
    world = world_of(**SMALL)
    elect(world)
    follower = world.process(some_follower(world))
    began_s = follower.clock.seconds()
    old_revision = follower.node.store.revision
    events = []
    follower.node.when_tokens_removed(lambda: events.append("reported"))
    fall_behind(world, Traffic(world), follower.node_id)
    settle(world)
    assert events == ["reported"]
    assert follower.node.restored_s > began_s
    assert follower.node.restored_revision > old_revision
