import pytest
from twisted.logger import globalLogPublisher

from tests.support.world import RealWorld, ScriptedWorld, new_cluster


@pytest.fixture(scope="module")
def clusters():
    """Clusters that tests have left as they were. It takes longer to found one than to run most tests.

    Only the tests of one file share them, because the order of files varies from run to run.
    """
    return []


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
def world(make_world):
    return make_world()


@pytest.fixture
def make_scripted():
    return ScriptedWorld


@pytest.fixture
def scripted():
    """Return nodes with scripted errors that a real cluster does not produce on demand."""
    return ScriptedWorld()


@pytest.fixture(params=[pytest.param("leader", marks=pytest.mark.thorough), "follower"])
def node(request):
    """The role of the node that gets the request. The quick tests ask only the follower, which involves the leader, too."""
    return request.param
