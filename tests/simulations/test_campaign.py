"""Random faults over many seeds: the invariants hold at every event, and views converge afterward."""

from random import Random

import pytest

from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import all_alive, changes
from tests.support.effort import long_except

STEPS = 40
FAULTS = ("crash", "restart", "pause", "cut", "half", "heal", "leave", "join", "force", "prune", "loss", "tags")


def trouble(world: World, nodes: list[Node], rng: Random) -> None:
    """Apply one random fault or repair."""
    one, other = rng.sample(nodes, 2)
    fault = rng.choice(FAULTS)
    if fault == "restart" and not one.running:
        world.restart(one)
    elif fault == "heal":
        world.network.heal()
    elif fault == "loss":
        world.network.loss = rng.choice([0.0, 0.0, 0.2, 0.5])
    elif fault == "half":
        shuffled = rng.sample(nodes, len(nodes))
        world.network.cut(shuffled[:3], shuffled[3:])
    elif fault == "cut":
        world.network.cut([one], rng.sample(nodes, 3), both_ways=rng.random() < 0.5)
    elif not one.running:
        return
    elif fault == "crash":
        world.crash(one)
    elif fault == "pause" and world.now >= one.paused_until:
        world.pause(one, rng.choice([0.3, 1.0, 5.0, 25.0]))
    elif fault == "leave":
        world.perform_request(one, one.engine.leave(world.now))
    elif fault == "join":
        world.join(one, other)
    elif fault in ("force", "prune"):
        world.perform_request(one, one.engine.force_leave(world.now, other.id, prune=fault == "prune"))
    elif fault == "tags":
        world.perform_request(one, one.engine.set_tags(world.now, {"at": f"{world.now}"}, ()))


def check_history(changes: list[Change], starts: list[float]) -> None:
    """Check one observer's events: incarnations never decrease, and a dead member returns only at a higher one."""
    held: dict[MemberId, Change] = {}
    for change in changes:
        if starts and change.at >= starts[0]:
            starts.pop(0)
            held.clear()
        before = held.get(change.id)
        if before is not None:
            assert change.incarnation >= before.incarnation
            if before.status in (Status.FAILED, Status.LEFT) and change.status in (Status.ALIVE, Status.SUSPECT):
                assert change.incarnation > before.incarnation
        held[change.id] = change


def change_to(status: Status, incarnation: int) -> Change:
    """Return one event as text."""
    return Change(ChangeKind.UPDATE, MemberId(bytes(16)), "n", Address("10.0.0.1", 1), incarnation, status, 1.0)


@pytest.mark.parametrize(
    "history",
    [
        [change_to(Status.ALIVE, 5), change_to(Status.ALIVE, 4)],
        [change_to(Status.FAILED, 5), change_to(Status.ALIVE, 5)],
        [change_to(Status.LEFT, 5), change_to(Status.SUSPECT, 5)],
    ],
)
def test_history_check_detects_each_kind_of_illegal_history(history: list[Change]) -> None:
    with pytest.raises(AssertionError):
        check_history(history, [])


@pytest.mark.slow
@pytest.mark.parametrize("seed", long_except(range(12), 0, 1, 3))
def test_views_converge_after_random_faults(seed: int) -> None:
    """Seven nodes suffer forty faults. Then the network heals, and all nodes restart or rejoin."""
    rng = Random(seed)
    world = World(
        seed,
        rng.choice([Settings.local(), Settings.lan(), Settings.local(reap_after_s=120.0)]),
        transport=ObjectTransport,
    )
    nodes = world.cluster(7)
    starts: dict[int, list[float]] = {node.index: [] for node in nodes}
    for _ in range(STEPS):
        before = [(node.life, len(node.engine.membership)) for node in nodes]
        trouble(world, nodes, rng)
        world.run(rng.choice([0.05, 1.0, 5.0, 20.0, 60.0]))
        for node, (life, listed) in zip(nodes, before, strict=True):
            if node.life != life or len(node.engine.membership) == 1 < listed:  # it left, and forgot the others
                starts[node.index].append(world.now)
            if node.running:
                expected = Status.LEFT if node.engine.standing.has_left else Status.ALIVE
                assert node.engine.own_member.status is expected
                assert len(node.engine.membership) <= len(nodes)
    world.network.heal()
    world.network.loss = 0.0
    world.run(30.0)
    for node in nodes:
        if not node.running:
            starts[node.index].append(world.now)
            world.restart(node)
    for node in nodes:
        if (
            node.engine.standing.has_left or len(node.engine.membership) == 1
        ):  # a start after a leave contacts no member
            world.join(node, nodes[0] if node is not nodes[0] else nodes[1])
            world.run(1.0)
    assert world.run_until(lambda: all_alive(nodes), 90.0) is not None, f"seed {seed}"
    assert not any(node.cloned for node in nodes)
    for node in nodes:
        check_history(node.changes, starts[node.index])
    assert sum(len(changes(node, ChangeKind.FAILED)) for node in nodes) > 0
    assert sum(node.engine.counters.refutations for node in nodes) > 0
