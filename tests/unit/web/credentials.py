"""The administrator's token of the nodes in these tests, and tokens of applications."""

import json

TOKEN = "s3cret-ключ"
BEARER = {"Authorization": ("Bearer " + TOKEN).encode().decode("latin-1")}
JSON = {"Content-Type": "application/json"}


def new_token(world, name, node="leader", **rights):
    """Create a token, and return the headers that send it."""
    response = world.ask("POST", "/tokens", BEARER | JSON, json.dumps({"name": name, **rights}).encode(), node=node)
    assert response.code == 200, response
    return {"Authorization": f"Bearer {response.json['token']}"}
