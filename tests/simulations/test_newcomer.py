"""A newcomer spares its seed until the member list arrives, and does not send that list back."""

from collections.abc import Iterator
from statistics import median

import pytest

from shoal.protocol.purpose import Purpose
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Dial, Effect, Send
from shoal.protocol.swim.gossip.broadcast_queue import CATCH_UP_SIZE_MAX, BroadcastQueue
from shoal.protocol.swim.relay.ring import EVERYONE
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.statement import Record, Statement
from shoal.simulations.world import Node, ObjectTransport, Step, World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import all_alive, all_see, failures

KEY = b"service"
STEP_S = 0.000_1


class Output:
    """A watcher that collects the effects of one node."""

    def __init__(self, world: World, node: Node) -> None:
        self.effects: list[Effect] = []
        self._node = node
        world.watch(self, routine=True)

    def see_step(self, step: Step) -> None:
        if step.node is self._node:
            self.effects += step.effects

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        pass

    def statements(self) -> Iterator[Statement]:
        """Yield the statements that it has sent in datagrams."""
        for effect in self.effects:
            if isinstance(effect, Send):
                yield from (claim.statement for claim in effect.packet.claims)


def cluster_with_facts(size: int) -> tuple[World, list[Node]]:
    world = World(1, transport=SealedTransport)
    members = world.cluster(size)
    for member in members:
        world.put_fact(member, KEY, b"old")
    world.run(15.0)
    return world, members


def join_until_seed_stalls(world: World, seed: Node, stall_s: float) -> Node:
    """Start a node with a fact, whose seed admits it and then stalls before it has sent the member list."""
    newcomer = world.add()
    world.put_fact(newcomer, KEY, b"new")
    world.join(newcomer, seed)
    assert world.run_until(lambda: newcomer.engine.membership.live_count > 1, 1.0, STEP_S) is not None
    world.pause(seed, stall_s)
    return newcomer


def all_have_fact(nodes: list[Node], owner: Node) -> bool:
    return all(node.engine.membership.facts.get(owner.id, KEY) is not None for node in nodes)


def test_newcomer_sends_no_gossip_facts_probes_or_watches_before_the_list() -> None:
    world, members = cluster_with_facts(1)  # another member could send the list
    newcomer = join_until_seed_stalls(world, members[0], 3.0)
    output = Output(world, newcomer)
    rounds_while_alone = newcomer.engine.counters.gossip_rounds
    world.run(2.9)
    assert not newcomer.joins
    purposes = {effect.purpose for effect in output.effects if isinstance(effect, Dial)}
    assert newcomer.engine.counters.gossip_rounds == rounds_while_alone
    assert not any(isinstance(statement, Fact) for statement in output.statements())
    assert not purposes & {Purpose.WATCH, Purpose.SYNC}
    assert not newcomer.engine.counters.probes


def test_facts_probes_and_watches_follow_the_list_at_once() -> None:
    world, members = cluster_with_facts(8)
    newcomer = join_until_seed_stalls(world, members[0], 1.0)
    assert world.run_until(lambda: bool(newcomer.joins), 2.0, 0.001) is not None
    assert world.run_until(lambda: all_have_fact(members, newcomer), 0.1, 0.001) is not None
    world.run(1.0)
    assert len(newcomer.engine.watches.watched) == 2
    world.run(1.0)  # the first turn is the successor's, which its watch replaces
    assert newcomer.engine.counters.probes


@pytest.mark.parametrize("stall_s", [0.001, 3.0])
def test_newcomer_does_not_send_the_list_back(stall_s: float) -> None:
    world, members = cluster_with_facts(8)
    newcomer = join_until_seed_stalls(world, members[0], stall_s)
    output = Output(world, newcomer)
    world.run(stall_s + 3.0)
    assert all_alive(world.nodes)
    others = {member.id for member in members[1:]}  # the seed refutes a suspicion, which is news
    assert not {one.id for one in output.statements() if isinstance(one, Record)} & others
    assert not {one.owner for one in output.statements() if isinstance(one, Fact)} & others


def test_newcomer_resumes_its_work_once_its_join_has_failed() -> None:
    world, members = cluster_with_facts(4)
    newcomer = join_until_seed_stalls(world, members[0], 1_000.0)
    assert world.run_until(lambda: bool(newcomer.joins), 15.0, 0.01) is not None
    assert newcomer.joins[0].peer is None
    world.run(1.1)
    assert newcomer.engine.counters.probes
    assert newcomer.engine.counters.gossip_rounds
    assert not newcomer.engine.fact_tree.outbox


@pytest.mark.parametrize("is_joined", [False, True])
def test_stalled_seed_does_not_delay_a_join_with_another_member(is_joined: bool) -> None:
    world, (seed, *others) = cluster_with_facts(4)
    newcomer = join_until_seed_stalls(world, seed, 1_000.0)
    if is_joined:
        world.join(others[0], newcomer)
    else:
        world.join(newcomer, others[0])
    assert world.run_until(lambda: all_have_fact(others, newcomer), 2.0, 0.01) is not None


def test_waiting_newcomer_relays_no_facts_to_its_seed() -> None:
    world, members = cluster_with_facts(2)
    newcomer = join_until_seed_stalls(world, members[0], 3.0)
    output = Output(world, newcomer)
    fact = members[1].engine.membership.facts.get(members[1].id, KEY)
    assert fact is not None
    newcomer.engine.fact_tree.serve(world.now, EVERYONE, [fact])
    world.perform_request(newcomer, newcomer.engine.context.drain())
    world.run(1.0)
    assert fact not in output.statements()


def two_clusters(seed: int = 1) -> tuple[World, list[Node], list[Node]]:
    world = World(seed, transport=ObjectTransport)
    left = world.cluster(8)
    right = world.cluster(8)
    world.run(10.0)
    return world, left, right


def merge_s(seed: int) -> float | None:
    world, left, right = two_clusters(seed)
    world.join(left[0], right[0])
    return world.run_until(lambda: all_alive(world.nodes), 10.0, 0.01)


@pytest.mark.slow
def test_member_that_joins_another_cluster_spreads_its_list() -> None:
    """In a third of the runs, gossip misses a member, which catches up when an ack shows a different view."""
    times_s = [merge_s(seed) for seed in range(1, 32)]
    assert None not in times_s
    assert median(times_s) <= 1.5


class UnlimitedQueue(BroadcastQueue):
    """A queue that passes on every record that a sync brings."""

    has_record_backlog = False


@pytest.mark.slow
@pytest.mark.parametrize("is_mixed", [False, True])
def test_clusters_with_more_members_than_a_node_passes_on_merge_despite_loss(is_mixed: bool) -> None:
    world = World(1, transport=ObjectTransport)
    left = world.cluster(24)
    right = world.cluster(24)
    for node in world.nodes:
        world.perform_request(node, node.engine.set_tags(world.now, {"padding": "x" * 250}, ()))
    world.run(20.0)
    assert sum(len(node.engine.local.record.raw) for node in left) > CATCH_UP_SIZE_MAX
    for node in world.nodes[1::2] if is_mixed else ():
        node.engine.gossip.queue.__class__ = UnlimitedQueue

    world.network.loss = 0.1
    world.join(left[0], right[0])
    assert world.run_until(lambda: all(node.engine.membership.live_count == 48 for node in world.nodes), 8.0, 0.1)
    assert not failures(world.nodes)


def test_newcomer_merges_the_clusters_of_its_seeds() -> None:
    world, left, right = two_clusters()
    newcomer = world.add()
    world.join(newcomer, left[0])
    world.join(newcomer, right[0])
    assert world.run_until(lambda: all_see(world.nodes, newcomer, Status.ALIVE), 0.1, 0.01) is not None
    assert world.run_until(lambda: all_alive(world.nodes), 3.0, 0.01) is not None


def test_waiting_facts_go_through_the_member_that_sent_the_list() -> None:
    """While many nodes join, the usual head of the tree may be a newcomer that knows few of them."""
    world, members = cluster_with_facts(8)
    for seed in members[:3]:
        newcomer = join_until_seed_stalls(world, seed, 0.001)
        output = Output(world, newcomer)
        world.run(0.1)
        sends = [effect for effect in output.effects if isinstance(effect, Send)]
        receivers = {send.to for send in sends for claim in send.packet.claims if isinstance(claim.statement, Fact)}
        assert receivers == {seed.id}
        world.run(5.0)


@pytest.mark.parametrize("is_newcomer", [True, False])
def test_only_a_newcomer_syncs_without_waiting_for_gossip(is_newcomer: bool) -> None:
    world, (seed,) = cluster_with_facts(1)
    node = world.add()
    world.join(node, seed)
    world.run(2.0 if is_newcomer else 12.0)
    engine = node.engine
    world.perform_request(node, engine.set_tags(world.now, {"role": "web"}, ()))
    syncs_before = engine.counters.syncs
    engine.anti_entropy.consider_hash(world.now, seed.id, seed.engine.membership.hash.hint)
    assert engine.counters.syncs - syncs_before == is_newcomer
