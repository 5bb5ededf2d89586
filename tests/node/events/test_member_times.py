"""How long members were suspect and away, from the changes of the list."""

from shoal.node.events.bus import EventBus
from shoal.node.events.member_times import MemberTimes
from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.ulid import MemberId

KINDS = {kind.value.removeprefix("member-"): kind for kind in ChangeKind}


def _follow(*changes: tuple[float, str]) -> MemberTimes:
    bus = EventBus(0)
    for at, kind in changes:
        bus.add(at, Change(KINDS[kind], MemberId(bytes(16)), "n2", Address("127.0.0.1", 1), 1, Status.ALIVE, at))
    return bus.times


def test_suspicion_and_outage_are_measured() -> None:
    """A suspicion lasts until the member is failed, an outage until it is back; a change of its tags ends neither."""
    times = _follow((1.0, "suspect"), (2.0, "update"), (4.0, "failed"), (5.0, "conflict"), (64.0, "join"))
    assert (times.suspicions.total, sum(times.suspicions.counts)) == (3.0, 1)
    assert (times.outages.total, sum(times.outages.counts)) == (60.0, 1)
    assert times.refuted_count == 0


def test_refuted_suspicion_is_counted() -> None:
    """A suspect that refutes was alive; one that comes back as another process was not."""
    assert _follow((1.0, "suspect"), (2.0, "alive"), (3.0, "suspect"), (4.0, "restart")).refuted_count == 1


def test_departed_member_has_no_outage() -> None:
    for end in ("leave", "reap"):
        times = _follow((1.0, "suspect"), (2.0, "failed"), (3.0, end), (9.0, "join"))
        assert sum(times.outages.counts) == 0
