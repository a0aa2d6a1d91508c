"""Sends an undo, and reads what it has done."""

from minicloud.kv.ranges import KeyRange


def state(world):
    return {key: record.value for key, record in world.node().store.items(KeyRange())}


def undo(world, query, headers=(), node="leader"):
    return world.ask("POST", f"/undo?forward&{query}", headers, node=node)


def counts(response):
    assert response.code == 200, response
    return response.json["written"], response.json["deleted"]


def reasons(listed):
    return {each["key"]: each["reason"] for each in listed}
