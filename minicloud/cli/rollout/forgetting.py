"""``rollout --forget``: deletes what a service remembers of lost or crashed instances."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress

from minicloud.client import Item, PreconditionFailed, TwistedClient
from minicloud.client.services.crashes import crash_in
from minicloud.client.services.records import crash_key, records_prefix, registrations_prefix
from minicloud.common.services import lock_of


async def forgettable_keys(client: TwistedClient, service: str) -> dict[str, list[Item]]:
    """Return the keys of each instance that is lost, or has the last crash. Raises ClientError."""
    lock_name = lock_of(service)
    items = {item.key: item async for item in client.list(f"{lock_name}/")}
    found: dict[str, list[Item]] = defaultdict(list)
    for key, item in items.items():
        name = key.removeprefix(registrations_prefix(lock_name))
        if name != key and records_prefix(lock_name) + name not in items:
            found[name].append(item)
    if (last := items.get(crash_key(lock_name))) and (crash := crash_in(last)):
        # For a minute, the instance's last record tells of the crash, too.
        keys = (last.key, records_prefix(lock_name) + crash.instance, registrations_prefix(lock_name) + crash.instance)
        found[crash.instance] = [items[key] for key in keys if key in items]
    return dict(found)


async def forget(client: TwistedClient, keys: Sequence[Item]) -> None:
    """Raises PreconditionFailed if the first key has changed, as by a further crash."""
    first, *others = keys
    await client.delete(first.key, if_revision=first.revision)
    for item in others:
        with suppress(PreconditionFailed):  # It has just expired, or a successor has deleted it.
            await client.delete(item.key, if_revision=item.revision)
