"""Joining through a name: the order of its addresses, the wait for each, and the result for the name."""

import pytest
import trio
from trio.testing import MockClock

from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.dialer import ADDRESSES_MAX, HEAD_START_S, TRIED_MAX, Dialer
from shoal.protocol.address import Address
from shoal.protocol.refusal import Refusal
from shoal.protocol.ulid import MemberId

JOINED = Attempt(peer=MemberId(bytes(16)))
SILENT = Attempt(reason="no answer")
ECHO = Attempt(is_self=True)
VACANT = Attempt(reason="connection refused", is_vacant=True)
BUSY = Attempt(refusal=Refusal.BUSY, reason="busy")
STRANGE = Attempt(refusal=Refusal.UNKNOWN_KEY, reason="wrong key")
NAMESAKE = Attempt(refusal=Refusal.NAME_IN_USE, reason="used name")
ELSEWHERE = Attempt(refusal=Refusal.CLUSTER_MISMATCH, reason="wrong cluster")


class Hosts:
    """Nodes at the ports from 1 on; each answers after its time."""

    def __init__(self, *answers: Attempt, after_s: float = 0.0) -> None:
        self.answers = dict(enumerate(answers, 1))
        self.after_s = after_s
        self.tried: list[int] = []
        self.dialer = Dialer(None, self.join)

    async def join(self, address: Address) -> Attempt:
        """Return the node's answer."""
        self.tried.append(address.port)
        await trio.sleep(self.after_s)
        return self.answers[address.port]

    async def try_all(self) -> Attempt:
        """Try the name with all of them as addresses."""
        return await self.dialer.try_name("all", [Address("10.0.0.1", port) for port in self.answers])


@pytest.mark.parametrize("dead_count", [1, 9, ADDRESSES_MAX, 5 * ADDRESSES_MAX, 1_000])
async def test_live_address_behind_dead_ones_is_found(autojump_clock: MockClock, dead_count: int) -> None:
    """A live address among any number of dead ones is reached, as each attempt begins where the last ended."""
    hosts = Hosts(*[SILENT] * dead_count, JOINED)
    for _ in range(dead_count // ADDRESSES_MAX + 1):
        attempt = await hosts.try_all()
    assert attempt.joined
    assert sorted(hosts.tried) == list(range(1, dead_count + 2))


async def test_dial_order_is_stable_when_the_resolver_shuffles(autojump_clock: MockClock) -> None:
    hosts = Hosts(*[SILENT] * 3 * ADDRESSES_MAX)
    addresses = [Address("10.0.0.1", port) for port in hosts.answers]
    for shift in (0, 7, 23):
        await hosts.dialer.try_name("all", addresses[shift:] + addresses[:shift])
    assert sorted(hosts.tried) == sorted(hosts.answers)


async def test_next_address_is_tried_after_one_second_of_silence(autojump_clock: MockClock) -> None:
    hosts = Hosts(SILENT, SILENT, SILENT, JOINED, after_s=10.0)
    began = trio.current_time()
    assert (await hosts.try_all()).joined
    assert trio.current_time() - began == pytest.approx(3 * HEAD_START_S + 10.0)


async def test_first_success_cancels_the_remaining_attempts(autojump_clock: MockClock) -> None:
    hosts = Hosts(JOINED, JOINED)
    assert (await hosts.try_all()).joined
    assert hosts.tried == [1]


@pytest.mark.parametrize(
    ("answers", "outcome"),
    [
        ((ECHO,), Attempt(is_self=True, reason="all is this node itself")),
        ((ECHO, ECHO), Attempt(is_self=True, reason="all is this node itself")),
        ((ECHO, VACANT), Attempt(is_self=True, reason="all is this node itself")),
        ((ECHO, SILENT), SILENT),
        ((VACANT,), Attempt(reason="connection refused")),
        ((SILENT, VACANT), Attempt(reason="connection refused")),
        ((ECHO, STRANGE), STRANGE),
        ((STRANGE, STRANGE), STRANGE),
        ((STRANGE, BUSY), BUSY),
        ((ELSEWHERE, NAMESAKE, STRANGE), STRANGE),
        ((ELSEWHERE, NAMESAKE), NAMESAKE),
        ((STRANGE, SILENT), Attempt(reason="wrong key")),
        ((ECHO, SILENT, JOINED), JOINED),
        ((), Attempt(reason="all did not resolve to any address")),
    ],
)
async def test_name_reports_its_most_hopeful_result(
    autojump_clock: MockClock, answers: tuple[Attempt, ...], outcome: Attempt
) -> None:
    """A success wins, then a transient error, then the least permanent rejection."""
    assert await Hosts(*answers).try_all() == outcome


async def test_attempt_history_is_bounded(autojump_clock: MockClock) -> None:
    dialer = Hosts().dialer
    for port in range(TRIED_MAX + 10):
        dialer.record_attempt(Address("10.0.0.1", port))
    assert len(dialer._tried_at) == TRIED_MAX
