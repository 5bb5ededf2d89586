"""Seeds are tried concurrently, retried until they reject the node permanently, and rejoined after a loss."""

from contextlib import nullcontext
from itertools import pairwise

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.dialer import Dialer
from shoal.node.cluster.seeds import (
    PASSING_REFUSALS_S,
    RETRY_FIRST_S,
    RETRY_LONGEST_S,
    WATCH_INTERVAL_S,
    JoinRefused,
    Seeds,
)
from shoal.node.transport.resolver import NoSuchName
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.refusal import IN_CLEAR, Refusal
from shoal.protocol.ulid import MemberId

PEER = MemberId(bytes(16))
JOINED = Attempt(peer=PEER)
SILENT = Attempt(reason="no answer")
ECHO = Attempt(is_self=True)


class World:
    """The addresses and answers of seeds, which a test changes over time."""

    def __init__(self) -> None:
        self.answers: dict[str, Attempt] = {}
        self.addresses: dict[str, list[Address]] = {}
        self.broken: set[str] = set()
        """Names that the resolver cannot look up now."""
        self.members: set[Address] = set()
        self.live_count = 1
        self.tried: list[tuple[float, str]] = []
        self.seeds = self.make_seeds(self.join)

    def make_seeds(self, join) -> Seeds:
        """Return Seeds that join with a function."""
        return Seeds(Dialer(self.resolve, join), lambda: frozenset(self.members), lambda: self.live_count > 1)

    async def resolve(self, seed: str) -> list[Address]:
        """Return the addresses of a seed."""
        await trio.lowlevel.checkpoint()
        if seed in self.broken:
            raise InvalidRequest(f"the name {seed!r} cannot be resolved: try again")
        if seed not in self.addresses:
            raise NoSuchName(f"the name {seed!r} cannot be resolved")
        return self.addresses[seed]

    async def join(self, address: Address) -> Attempt:
        """Return the answer that the test set."""
        await trio.lowlevel.checkpoint()
        self.tried.append((trio.current_time(), str(address)))
        return self.answers.get(str(address), SILENT)

    def add(self, seed: str, port: int, answer: Attempt = SILENT) -> str:
        """Add a seed with one address; return the address."""
        address = Address("127.0.0.1", port)
        self.addresses[seed] = [address]
        self.answers[str(address)] = answer
        return str(address)

    def add_many(self, seed: str, answers: list[Attempt]) -> None:
        """Add a seed with the ports from 1 on, each with its answer."""
        self.addresses[seed] = [Address("127.0.0.1", port) for port in range(1, len(answers) + 1)]
        self.answers |= {str(address): answer for address, answer in zip(self.addresses[seed], answers, strict=True)}

    def times(self, address: str) -> list[float]:
        """Return when an address was tried, in seconds after the first."""
        times = [at for at, tried in self.tried if tried == address]
        return [at - times[0] for at in times]


@pytest.fixture
def world() -> World:
    """Return a world without seeds."""
    return World()


async def _run_for(world: World, duration_s: float) -> None:
    with trio.move_on_after(duration_s):
        await world.seeds.run()


async def test_silent_seed_is_retried_forever_with_backoff(autojump_clock: MockClock, world: World) -> None:
    address = world.add("a", 1)
    world.seeds.replace(["a"])
    await _run_for(world, 3_600)
    times = world.times(address)
    pauses = [b - a for a, b in pairwise(times)]
    for number, pause_s in enumerate(pauses):
        longest_s = min(RETRY_FIRST_S * 2**number, RETRY_LONGEST_S)
        assert longest_s / 2 <= pause_s <= longest_s
    assert len(times) > 100


async def test_nodes_that_start_together_do_not_retry_together(autojump_clock: MockClock) -> None:
    worlds = [World() for _ in range(10)]
    async with trio.open_nursery() as nursery:
        for world in worlds:
            world.add("a", 1)
            world.seeds.replace(["a"])
            nursery.start_soon(_run_for, world, 10)
    assert len({world.tried[3][0] for world in worlds}) == len(worlds)


async def _join_three_seeds(join_s: float) -> World:
    """Join seeds that all list each other."""
    world = World()
    for port in (1, 2, 3):
        world.add(f"seed{port}", port, JOINED)

    async def join(address: Address) -> Attempt:
        attempt = await world.join(address)
        await trio.sleep(join_s)
        world.members = {found[0] for found in world.addresses.values()}
        return attempt

    world.seeds = world.make_seeds(join)
    world.seeds.replace(list(world.addresses))
    await _run_for(world, 5)
    return world


async def test_seeds_take_turns_to_send_the_member_list(autojump_clock: MockClock) -> None:
    worlds = [await _join_three_seeds(0.1) for _ in range(60)]
    assert len({world.tried[0][1] for world in worlds}) == 3
    for world in worlds:
        assert [b - a for (a, _), (b, _) in pairwise(world.tried)] == pytest.approx([0.1, 0.1])


async def test_first_seed_cannot_keep_a_node_from_its_other_seeds(autojump_clock: MockClock) -> None:
    """A malicious seed could list fake members at their addresses."""
    world = await _join_three_seeds(0.1)
    assert len({address for _, address in world.tried}) == 3


async def test_slow_seeds_delay_the_last_one_by_less_than_a_second(autojump_clock: MockClock) -> None:
    world = await _join_three_seeds(1_000)
    first, _, last = (at for at, _ in world.tried)
    assert last - first < 1.0


async def test_joined_seed_is_resolved_again_but_not_dialed(autojump_clock: MockClock, world: World) -> None:
    address = world.add("a", 1)
    world.seeds.replace(["a"])
    await _run_for(world, 5)
    world.answers[address] = JOINED
    await _run_for(world, 40)
    assert world.seeds.joined
    world.members.add(world.addresses["a"][0])
    tried = len(world.tried)
    await _run_for(world, 600)
    assert len(world.tried) == tried


async def test_lost_seed_is_joined_again(autojump_clock: MockClock, world: World) -> None:
    """A seed that is no longer a member, or has another address, is joined again within 30 s."""
    world.add("a", 1, JOINED)
    world.seeds.replace(["a"])
    await _run_for(world, 1)
    moved = world.add("a", 2, JOINED)
    before = len(world.tried)
    await _run_for(world, WATCH_INTERVAL_S + 1)
    assert next(address for _, address in world.tried[before:]) == moved


async def test_seeds_are_tried_concurrently(autojump_clock: MockClock, world: World) -> None:
    world.add("slow", 1)
    fast = world.add("fast", 2, JOINED)
    real = world.join

    async def join(address: Address) -> Attempt:
        if address.port == 1:
            await trio.sleep(1_000)
        return await real(address)

    world.seeds = world.make_seeds(join)
    world.seeds.replace(["slow", "fast"])
    start = trio.current_time()
    await _run_for(world, 5)
    assert [(round(at - start), address) for at, address in world.tried] == [(0, fast)]
    assert world.seeds.joined


async def test_permanent_rejection_by_every_seed_is_fatal(
    autojump_clock: MockClock, world: World, caplog: pytest.LogCaptureFixture
) -> None:
    world.add("a", 1, Attempt(refusal=Refusal.LICENSE_MISMATCH, reason="wrong license"))
    world.add("b", 2, Attempt(refusal=Refusal.CLUSTER_MISMATCH, reason="wrong cluster"))
    world.seeds.replace(["a", "b"])
    with caplog.at_level("ERROR"), pytest.raises(JoinRefused, match=r"^wrong license; wrong cluster$"):
        await _run_for(world, 5)
    assert caplog.messages == []  # the caller of `run` logs it, once


AT_THIRD_S = 3 * RETRY_FIRST_S
ENDS: dict[Refusal, tuple[float | None, float | None]] = {
    Refusal.BUSY: (None, None),
    Refusal.ADDRESS_CONFLICT: (None, None),
    Refusal.UNKNOWN_KEY: (AT_THIRD_S, None),
    Refusal.VERSION: (AT_THIRD_S, None),
    Refusal.LEFT: (PASSING_REFUSALS_S, PASSING_REFUSALS_S),
    Refusal.NODE_LIMIT: (PASSING_REFUSALS_S, PASSING_REFUSALS_S),
    Refusal.NAME_IN_USE: (PASSING_REFUSALS_S, PASSING_REFUSALS_S),
}
"""After how many seconds a refusal ends an interactive start, and a service's; None: never. All others end it at
once."""


@pytest.mark.parametrize("refusal", Refusal)
@pytest.mark.parametrize("is_interactive", [True, False])
async def test_kind_of_rejection_decides_when_startup_fails(
    autojump_clock: MockClock, world: World, refusal: Refusal, is_interactive: bool
) -> None:
    """A rejection that could be forged never stops a service."""
    address = world.add("a", 1, Attempt(refusal=refusal, reason="for a reason"))
    world.seeds.replace(["a"])
    begun, end_s = trio.current_time(), ENDS.get(refusal, (0.0, 0.0))[not is_interactive]
    with trio.move_on_after(3_600) as hour:
        with pytest.raises(JoinRefused, match="for a reason") if end_s is not None else nullcontext():
            await world.seeds.run(is_interactive=is_interactive)
    assert hour.cancelled_caught == (end_s is None)
    if end_s is not None:
        counts_retries = refusal in IN_CLEAR  # whose pauses have jitter
        earliest_s = end_s / 2 if counts_retries else end_s
        assert earliest_s - 0.01 <= trio.current_time() - begun <= end_s + 0.01
    assert end_s is not None or len(world.times(address)) > 100


@pytest.mark.slow
async def test_cleartext_rejection_is_reported_until_a_member_responds(autojump_clock: MockClock, world: World) -> None:
    address = world.add("a", 1, Attempt(refusal=Refusal.UNKNOWN_KEY, reason="wrong key"))
    world.add("b", 2)
    world.seeds.replace(["a", "b"])
    await _run_for(world, 3_600)
    assert world.seeds.unjoined_reason == "not joined yet: wrong key; no response from b"
    world.answers[address] = JOINED
    await _run_for(world, RETRY_LONGEST_S + 1)
    assert (world.seeds.joined, world.seeds.unjoined_reason) == (True, "")


async def test_interactive_start_keeps_trying_while_one_seed_is_silent(autojump_clock: MockClock, world: World) -> None:
    refusing = world.add("a", 1, Attempt(refusal=Refusal.UNKNOWN_KEY, reason="wrong key"))
    world.add("b", 2)
    world.seeds.replace(["a", "b"])
    with trio.move_on_after(100):
        await world.seeds.run(is_interactive=True)
    assert len(world.times(refusing)) > 5


async def test_join_tries_three_times_on_cleartext_rejections(autojump_clock: MockClock, world: World) -> None:
    """A single rejection could be forged."""
    address = world.add("a", 1, Attempt(refusal=Refusal.UNKNOWN_KEY, reason="wrong key"))
    dialer = Dialer(world.resolve, world.join)
    assert (await dialer.try_seed("a")).reason == "wrong key"
    assert len(world.times(address)) == 3
    world.answers[address] = Attempt(refusal=Refusal.REVOKED, reason="revoked")
    assert (await dialer.try_seed("a")).reason == "revoked"
    assert len(world.times(address)) == 4


async def test_permanent_rejection_is_not_fatal_while_another_seed_may_respond(
    autojump_clock: MockClock, world: World
) -> None:
    refusing = world.add("a", 1, Attempt(refusal=Refusal.CLUSTER_MISMATCH, reason="wrong cluster"))
    silent = world.add("b", 2)
    world.seeds.replace(["a", "b"])
    await _run_for(world, 100)
    assert len(world.times(refusing)) == 1
    assert len(world.times(silent)) > 5


async def test_permanent_rejection_is_not_fatal_if_members_are_known(autojump_clock: MockClock, world: World) -> None:
    world.live_count = 2
    world.add("a", 1, Attempt(refusal=Refusal.LICENSE_MISMATCH, reason="another license"))
    world.seeds.replace(["a"])
    await _run_for(world, 1_000)


@pytest.mark.parametrize("refusal", [Refusal.NAME_IN_USE, Refusal.NODE_LIMIT])
async def test_temporary_rejection_becomes_permanent_after_30_seconds(
    autojump_clock: MockClock, world: World, refusal: Refusal
) -> None:
    address = world.add("a", 1, Attempt(refusal=refusal, reason="for now"))
    world.seeds.replace(["a"])
    start = trio.current_time()
    with pytest.raises(JoinRefused, match="for now"):
        await _run_for(world, 200)
    assert trio.current_time() - start == pytest.approx(PASSING_REFUSALS_S, abs=0.01)
    assert len(world.times(address)) >= 5


async def test_temporary_refusal_is_forgotten_after_a_success(autojump_clock: MockClock, world: World) -> None:
    address = world.add("a", 1, Attempt(refusal=Refusal.BUSY, reason="busy"))
    world.seeds.replace(["a"])
    await _run_for(world, 10)
    world.answers[address] = JOINED
    await _run_for(world, 40)
    assert world.seeds.joined


# --- this node among its own seeds --------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("are_members_known", [True, False])
async def test_temporary_rejection_timer_restarts(
    autojump_clock: MockClock, world: World, are_members_known: bool
) -> None:
    """The 30 s of a temporary refusal begin again after the seed was silent, or while members were known."""
    address = world.add("a", 1, Attempt(refusal=Refusal.NAME_IN_USE, reason="used"))
    world.seeds.replace(["a"])
    world.live_count = 2 if are_members_known else 1
    await _run_for(world, PASSING_REFUSALS_S / 2)
    if not are_members_known:
        world.answers[address] = SILENT
    await _run_for(world, 3_600)
    world.answers[address] = Attempt(refusal=Refusal.NAME_IN_USE, reason="used")
    world.live_count = 1
    start = trio.current_time()
    with pytest.raises(JoinRefused, match="used"):
        await world.seeds.run()
    assert trio.current_time() - start >= PASSING_REFUSALS_S


async def test_own_address_in_a_seed_name_is_skipped(autojump_clock: MockClock, world: World) -> None:
    world.add_many("all", [ECHO, SILENT, JOINED])
    world.seeds.replace(["all"])
    await _run_for(world, 1)
    assert world.seeds.joined
    assert [address for _, address in world.tried][:3] == ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"]


async def test_reaching_only_itself_does_not_count_as_joined(
    autojump_clock: MockClock, world: World, caplog: pytest.LogCaptureFixture
) -> None:
    world.add_many("all", [ECHO, SILENT, SILENT])
    world.seeds.replace(["all"])
    await _run_for(world, 50)
    assert not world.seeds.joined
    assert world.seeds.alone_note == "running alone: no response from all (127.0.0.1:2, 127.0.0.1:3)"
    assert caplog.text.count("not joined through all yet: no answer") == 1
    assert len(world.times("127.0.0.1:3")) > 5


async def test_node_bootstraps_if_its_seed_resolves_only_to_itself(autojump_clock: MockClock, world: World) -> None:
    """A node that is alone behind its seed counts as the first, and joins others that appear later."""
    world.add_many("all", [ECHO])
    world.seeds.replace(["all"])
    assert world.seeds.unjoined_reason  # nothing is known before the name is resolved
    await _run_for(world, 3)
    assert (world.seeds.answered, world.seeds.unjoined_reason) == (False, "")
    assert world.seeds.alone_note == "found only this node at all"
    world.add_many("all", [ECHO, JOINED])
    await _run_for(world, 10)
    assert (world.seeds.answered, world.seeds.alone_note) == (True, "")


@pytest.mark.parametrize(
    ("others", "is_first"),
    [((), True), (("later",), True), (("silent",), True), (("broken",), True), (("refusing",), False)],
)
async def test_node_in_its_own_seed_list_bootstraps_unless_the_cluster_rejects_it(
    autojump_clock: MockClock, world: World, others: tuple[str, ...], is_first: bool
) -> None:
    world.add("own", 1, ECHO)
    world.add("silent", 2)
    world.add("refusing", 3, Attempt(refusal=Refusal.BUSY, reason="busy"))
    world.broken.add("broken")
    world.seeds.replace(["own", *others])
    await _run_for(world, 5)
    assert world.seeds.is_first is is_first
    assert bool(world.seeds.unjoined_reason) is not is_first


async def test_rejection_by_all_other_seeds_is_fatal(autojump_clock: MockClock, world: World) -> None:
    world.add("own", 1, ECHO)
    world.add("other", 2, Attempt(refusal=Refusal.CLUSTER_MISMATCH, reason="wrong cluster"))
    world.seeds.replace(["own", "other"])
    with pytest.raises(JoinRefused, match="wrong cluster"):
        await _run_for(world, 5)


# --- names with many addresses ------------------------------------------------------------------


async def test_every_nonmember_address_of_a_name_is_tried_once(autojump_clock: MockClock, world: World) -> None:
    """This lets two halves of a cluster find each other."""
    world.add_many("all", [ECHO, JOINED, JOINED, SILENT])
    world.members.add(Address("127.0.0.1", 2))
    world.seeds.replace(["all"])
    await _run_for(world, WATCH_INTERVAL_S - 1)
    assert sorted(address for _, address in world.tried) == ["127.0.0.1:1", "127.0.0.1:3", "127.0.0.1:4"]


async def test_dead_addresses_of_a_joined_name_are_retried_without_a_warning(
    autojump_clock: MockClock, world: World, caplog: pytest.LogCaptureFixture
) -> None:
    world.add_many("all", [JOINED, SILENT])
    world.members.add(Address("127.0.0.1", 1))
    world.seeds.replace(["all"])
    await _run_for(world, 10 * WATCH_INTERVAL_S + 1)
    assert len(world.tried) == 11
    assert caplog.text == ""


async def test_name_is_rejoined_after_all_its_members_are_lost(autojump_clock: MockClock, world: World) -> None:
    world.add_many("all", [SILENT, SILENT])
    world.members.add(Address("127.0.0.1", 1))
    world.seeds.replace(["all"])
    await _run_for(world, 1)
    world.members.clear()
    world.add_many("all", [SILENT, JOINED])
    await _run_for(world, WATCH_INTERVAL_S + 1)
    assert world.seeds.answered


async def test_name_that_cannot_be_resolved_is_retried(autojump_clock: MockClock, world: World) -> None:
    world.seeds.replace(["later"])
    await _run_for(world, 20)
    world.add("later", 1, JOINED)
    await _run_for(world, 40)
    assert world.seeds.joined


async def test_replaced_seeds_are_tried_at_once(autojump_clock: MockClock, world: World, nursery: trio.Nursery) -> None:
    """New seeds are tried without waiting for the old pause, and a repeated seed once."""
    world.add("a", 1)
    other = world.add("b", 2, JOINED)
    world.seeds.replace(["a"])
    nursery.start_soon(world.seeds.run)
    await trio.sleep(100)
    world.seeds.replace(["b", "b"])
    await wait_all_tasks_blocked()
    assert world.seeds.seeds == ("b",)
    assert [address for _, address in world.tried][-1] == other


async def test_rejection_by_a_replaced_seed_is_ignored(
    autojump_clock: MockClock, world: World, nursery: trio.Nursery
) -> None:
    world.add("old", 1, Attempt(refusal=Refusal.UNKNOWN_KEY, reason="wrong key"))
    world.add("new", 2, JOINED)
    real = world.join

    async def join(address: Address) -> Attempt:
        await trio.sleep(5 if address.port == 1 else 0)
        return await real(address)

    world.seeds = world.make_seeds(join)
    world.seeds.replace(["old"])
    nursery.start_soon(world.seeds.run)
    await trio.sleep(1)
    world.seeds.replace(["new"])
    await trio.sleep(20)
    assert world.seeds.joined


async def test_node_without_seeds_waits(autojump_clock: MockClock, world: World, nursery: trio.Nursery) -> None:
    nursery.start_soon(world.seeds.run)
    await trio.sleep(1_000)
    assert world.tried == []
    world.add("a", 1, JOINED)
    world.seeds.replace(["a"])
    await wait_all_tasks_blocked()
    assert len(world.tried) == 1


async def test_seed_rejection_is_not_fatal_after_a_leave(
    autojump_clock: MockClock, world: World, nursery: trio.Nursery
) -> None:
    """A node that left does not end with JoinRefused, and tries a refusing seed again when it returns."""
    address = world.add("a", 1, Attempt(refusal=Refusal.CLUSTER_MISMATCH, reason="wrong cluster"))
    world.live_count = 2
    world.seeds.replace(["a"])
    nursery.start_soon(world.seeds.run)
    await trio.sleep(1)
    world.live_count = 1
    world.seeds.pause()
    await trio.sleep(10 * WATCH_INTERVAL_S)
    assert len(world.times(address)) == 1
    world.answers[address] = JOINED
    world.seeds.resume()
    await trio.sleep(WATCH_INTERVAL_S)
    assert world.seeds.answered


async def test_node_that_leaves_cancels_its_attempts(autojump_clock: MockClock, world: World) -> None:
    """A leave cancels attempts in progress, which would bring the node back."""
    ended: list[Address] = []

    async def join(address: Address) -> Attempt:
        world.seeds.pause()
        await trio.sleep(5)
        ended.append(address)
        return SILENT

    world.seeds = world.make_seeds(join)
    world.add_many("all", [SILENT, SILENT])
    world.seeds.replace(["all"])
    await _run_for(world, 100)
    assert ended == []
    assert world.seeds.is_paused


@pytest.mark.parametrize("listed", [1, 3], ids=["pruned", "listed"])
@pytest.mark.parametrize("fate", ["silent", "left", "name removed"])
async def test_a_departed_seed_is_retried_without_warnings(autojump_clock, world, caplog, nursery, fate, listed):
    caplog.set_level("INFO", "shoal.join")
    address = world.add("gone", 1, JOINED)
    world.seeds.replace(["gone"])
    nursery.start_soon(world.seeds.run)
    await trio.sleep(1)
    world.live_count = listed
    world.answers[address] = Attempt(refusal=Refusal.LEFT, reason="it has left") if fate == "left" else SILENT
    if fate == "name removed":
        del world.addresses["gone"]
    await trio.sleep(300)
    assert [record.levelname for record in caplog.records] in ([], ["INFO"])

    returned = world.add("gone", 2, JOINED)
    await trio.sleep(2 * RETRY_LONGEST_S)
    assert world.times(returned)


async def test_a_member_still_warns_of_a_rejection_or_a_broken_resolver(autojump_clock, world, caplog):
    world.add("rejecting", 1, Attempt(refusal=min(IN_CLEAR, key=str), reason="rejected"))
    world.broken.add("unresolved")
    world.seeds.answered = True
    world.seeds.replace(["rejecting", "unresolved"])
    await _run_for(world, 1)
    assert {record.args[0] for record in caplog.records if record.levelname == "WARNING"} == set(world.seeds.seeds)


async def test_a_restarted_member_does_not_warn_of_a_departed_seed(autojump_clock, world, caplog):
    caplog.set_level("INFO", "shoal.join")
    world.add("gone", 1)
    world.live_count = 2  # its stored list has the seed, although no join has succeeded since the restart
    world.seeds.replace(["gone"])
    await _run_for(world, 300)
    assert [record.levelname for record in caplog.records] == ["INFO"]
