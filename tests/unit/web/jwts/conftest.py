import pytest

from tests.support.world import RealWorld, new_cluster
from tests.unit.web.credentials import BEARER, TOKEN
from tests.unit.web.jwts.trusting import new_jwt_token, trust


@pytest.fixture
def world():
    world = RealWorld(new_cluster(), auth_token=TOKEN, auth_reads=True, has_audit_logs=True)
    world.put("shop/pool", headers=BEARER)
    return world


@pytest.fixture
def issuer(world):
    """The token ``ci`` is for this issuer's usual JWTs, and has the prefix ``shop/``."""
    mock = trust(world)
    new_jwt_token(world, mock, prefixes=["shop/"])
    return mock
