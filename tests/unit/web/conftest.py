import pytest
from twisted.logger import globalLogPublisher

from tests.support.world import RealWorld, ScriptedWorld, new_cluster
from tests.unit.web.event_stage import EventCluster


@pytest.fixture
def logged():
    """Return all log events so far."""
    events = []
    globalLogPublisher.addObserver(events.append)
    yield events
    globalLogPublisher.removeObserver(events.append)


@pytest.fixture
def make_world(clusters):
    """Make servers of real nodes, each time in another cluster. Later tests reuse the clusters: change nodes only with monkeypatch."""
    made = []

    def make_world(**options):
        made.append(RealWorld(clusters.pop() if clusters else new_cluster(), **options))
        return made[-1]

    yield make_world
    clusters.extend(world.cluster for world in made if world.clean_up())


@pytest.fixture
def world(request, make_world):
    """Return servers of real nodes. The marks ``own_cluster`` and ``forwarding`` change them."""
    options = {"forward_writes": True} if request.node.get_closest_marker("forwarding") else {}
    if request.node.get_closest_marker("own_cluster"):
        return RealWorld(new_cluster(), **options)
    return make_world(**options)


@pytest.fixture
def forwarding(make_world):
    return make_world(forward_writes=True)


@pytest.fixture
def make_scripted():
    return ScriptedWorld


@pytest.fixture
def scripted():
    """Return nodes with scripted errors that a real cluster does not produce on demand."""
    return ScriptedWorld()


@pytest.fixture
def scripted_forwarding():
    return ScriptedWorld(forward_writes=True)


@pytest.fixture(params=[pytest.param("leader", marks=pytest.mark.thorough), "follower"])
def node(request):
    """The role of the node that gets the request. The quick tests ask only the follower, which involves the leader, too."""
    return request.param


@pytest.fixture
def stage():
    return EventCluster()
