"""What an instance concludes from the records of the other instances."""

from minicloud.cli.rollout.view import FleetView
from minicloud.client.services.records import InstanceRecord, InstanceState


def passed(settings_id: str, *, read_at: int, prefix: str = "shop/") -> InstanceRecord:
    return InstanceRecord(
        state=InstanceState.WAITING,
        prefixes=(prefix,),
        revision=1,
        newest_revision=50,
        checked_revision=50,
        passed_id=settings_id,
        passed_read_revision=read_at,
    )


def test_the_settings_that_have_passed_last_are_the_first_to_roll_back_to() -> None:
    records = {
        "a": passed("20:1", read_at=25),
        "b": passed("30:1", read_at=35),
        "c": passed("30:1", read_at=31),
        "d": passed("10:1", read_at=15),
        "e": passed("40:1", read_at=45, prefix="blog/"),
    }
    view = FleetView(
        own_name="new", own_prefixes=("shop/",), records=records, reported_down=(), count=None, count_key="count"
    )
    assert view.passed_revisions() == [35, 25, 15]
