"""Checks that all state is bounded. Each limit is a constant of the product, which a violation names."""

from collections.abc import Iterator

from shoal.protocol.budget import HOLDERS_MAX, Budget
from shoal.protocol.swim.detector.corroboration import CORROBORATIONS_MAX
from shoal.protocol.swim.detector.datagram_check import CHECKS_MAX as DATAGRAM_CHECKS_MAX
from shoal.protocol.swim.detector.late_accusations import SUBJECTS_MAX
from shoal.protocol.swim.detector.ping import PINGS_MAX, RELAYS_EACH_MAX, RELAYS_MAX
from shoal.protocol.swim.detector.relayed_ack import ROUNDS as RELAYED_ACK_ROUNDS
from shoal.protocol.swim.facts.coordinate_tracker import PEERS_MAX
from shoal.protocol.swim.gossip.broadcast_queue import BROADCASTS_MAX
from shoal.protocol.swim.gossip.gossiper import FORMER_KEYS_MAX
from shoal.protocol.swim.members.address_book import CONTACTS_MAX
from shoal.protocol.swim.members.admission import RECENT_MAX
from shoal.protocol.swim.members.fact_overflow import OVERFLOW_SIZE_MAX, OVERFLOW_TOTAL_MAX
from shoal.protocol.swim.members.fact_store import (
    FACTS_MAX,
    FACTS_SIZE_MAX,
    FACTS_TOTAL_MAX,
    FACTS_TOTAL_SIZE_MAX,
    TOMBSTONES_TOTAL_MAX,
)
from shoal.protocol.swim.members.member import EVIDENCE_MAX
from shoal.protocol.swim.members.membership import FORGOTTEN_MAX, LIST_FACTOR_MAX
from shoal.protocol.swim.members.merge import ACCUSATIONS_MAX
from shoal.protocol.swim.members.revocations import FORMER_MEMBERS_MAX, REVOCATIONS_MAX
from shoal.protocol.swim.messaging.tunnels import TUNNELS_MAX
from shoal.protocol.swim.relay.link import QUEUED_MAX as FACTS_QUEUED_MAX
from shoal.protocol.swim.sync.anti_entropy import SETTLED_MAX
from shoal.protocol.swim.sync.scheduler import PENDING_MAX
from shoal.protocol.swim.sync.streams import PEER_STREAMS_MAX, STREAMS_MAX
from shoal.protocol.swim.sync.sync_limiter import BACKOFFS_MAX
from shoal.protocol.swim.timers import STALE_MIN
from shoal.protocol.wire.statement import RECORD_SIZE_MAX
from shoal.simulations.checkers.checker import Checker
from shoal.simulations.checkers.shadow import Transition
from shoal.simulations.world import Node, Step

Measure = tuple[str, int, int]
"""The limit's name, the current value and the limit."""


class Bounds(Checker):
    """Every list, queue, log and cache stays within its limit."""

    name = "bounds"

    def see_transition(self, step: Step, transition: Transition) -> None:
        """Check newcomers: members that return may exceed the seats, newcomers may not."""
        now = transition.now
        if transition.before is not None or now is None or transition.id == step.node.id:
            return
        seats, membership = step.node.settings.members_max, step.node.engine.membership
        if membership.is_live(transition.id) and membership.live_count - len(step.claims) >= seats:
            text = f"{transition.name} was admitted as live member {membership.live_count}, but members_max is {seats}"
            self.violate(step.at, step.node, text)

    def audit(self, node: Node) -> None:
        for name, there, bound in _measures(node):
            if there > bound:
                self.violate(self.world.now, node, f"{there} exceeds the limit of {bound} set by {name}")


def _fact_tree(node: Node) -> Iterator[Measure]:
    tree = node.engine.fact_tree
    yield "QUEUED_MAX (outbox)", len(tree.outbox), FACTS_QUEUED_MAX
    yield "QUEUED_MAX (links)", max((link.queued_count for link in tree.links.values()), default=0), FACTS_QUEUED_MAX
    yield "the member list (links)", len(tree.links), len(node.engine.membership)


def _fact_store(node: Node) -> Iterator[Measure]:
    membership = node.engine.membership
    owned = membership.facts._owned
    yield "FACTS_MAX", max((len(held.facts) for held in owned.values()), default=0), FACTS_MAX
    yield "FACTS_SIZE_MAX", max((held.size for held in owned.values()), default=0), FACTS_SIZE_MAX
    values = [len(fact.raw) for fact in membership.facts if fact.value]
    yield "FACTS_TOTAL_MAX", len(values), FACTS_TOTAL_MAX
    yield "FACTS_TOTAL_SIZE_MAX", sum(values), FACTS_TOTAL_SIZE_MAX
    yield "TOMBSTONES_TOTAL_MAX and watermarks", len(membership.facts) - len(values), TOMBSTONES_TOTAL_MAX + len(owned)
    yield "OVERFLOW_TOTAL_MAX", membership.facts.overflow.size, OVERFLOW_TOTAL_MAX
    yield "OVERFLOW_SIZE_MAX", membership.facts.overflow.largest_size(), OVERFLOW_SIZE_MAX
    yield "the member list (fact owners)", len(owned), len(membership)


def _measures(node: Node) -> Iterator[Measure]:
    engine = node.engine
    context, membership, pinger, suspicions = engine.context, engine.membership, engine.pinger, engine.suspicions
    yield "LIST_FACTOR_MAX * members_max", len(membership._gone), LIST_FACTOR_MAX * node.settings.members_max
    yield "FORGOTTEN_MAX", len(membership._forgotten), FORGOTTEN_MAX
    yield "REVOCATIONS_MAX", len(membership.revocations.shared()), REVOCATIONS_MAX
    yield "FORMER_MEMBERS_MAX", len(membership.revocations._former), FORMER_MEMBERS_MAX
    yield "RECENT_MAX", len(membership.admission._recent), RECENT_MAX
    yield "RECENT_MAX (promises)", len(membership.admission._promised), RECENT_MAX
    yield "FORMER_KEYS_MAX", len(engine.gossip._former_keys), FORMER_KEYS_MAX
    yield "BROADCASTS_MAX", len(engine.gossip.queue), BROADCASTS_MAX
    yield from _fact_tree(node)
    yield from _fact_store(node)
    probe_numbers = len(engine.corroborator) + 2 * (engine.prober.current is not None)  # these never wait for a slot
    yield "PINGS_MAX", len(pinger._outstanding) - probe_numbers, PINGS_MAX
    yield "RELAYS_MAX", len(pinger._relays), RELAYS_MAX
    yield "RELAYS_EACH_MAX", max(map(pinger._relays.count, pinger._relays), default=0), RELAYS_EACH_MAX
    accepted = engine.streams.accepted()
    yield "STREAMS_MAX", accepted.total(), STREAMS_MAX
    yield "PEER_STREAMS_MAX", max(accepted.values(), default=0), PEER_STREAMS_MAX
    yield "PENDING_MAX", len(engine.syncs.pending), PENDING_MAX
    yield "SETTLED_MAX", len(engine.anti_entropy.settled), SETTLED_MAX
    yield "BACKOFFS_MAX", len(engine.syncs.limiter.backoffs), BACKOFFS_MAX
    yield "SUBJECTS_MAX", len(engine.late_accusations._checks), SUBJECTS_MAX
    yield "CORROBORATIONS_MAX", len(engine.corroborator), CORROBORATIONS_MAX
    yield "ROUNDS * awareness_max", len(engine.relayed_acks), RELAYED_ACK_ROUNDS * max(2, node.settings.awareness_max)
    yield "PEERS_MAX", len(engine.coordinates._read), PEERS_MAX
    yield "the member list and the address book (times)", len(context.times), len(membership) + len(context.book)
    yield from _paths(node)
    yield "the member list (suspicions)", len(suspicions._suspicions), len(membership)
    yield "the member list (key requests)", len(engine.keys._asked), len(membership)
    yield "the member list (key confirmations)", len(engine.keys._shown), len(membership)
    yield "the member list (suspicions)", len(suspicions._suspicions), len(membership)
    yield "CONTACTS_MAX", len(context.book), CONTACTS_MAX
    yield "the address book (attempts)", len(context.book._attempts), len(context.book)
    yield "the address book (failed)", len(context.book._failed_at), len(context.book)
    for timers in (context.timers, context.book._due):
        yield "STALE_MIN + 2 * armed", len(timers._heap), STALE_MIN + 2 * len(timers)
    yield "awareness_max", context.awareness.score + 1, max(1, node.settings.awareness_max)
    for budget in _budgets(node):
        yield "HOLDERS_MAX", len(budget._buckets), HOLDERS_MAX
    yield from _rows(node)


def _paths(node: Node) -> Iterator[Measure]:
    """Return the measures of path checks and tunnels."""
    engine = node.engine
    yield "CHECKS_MAX (datagram checks)", len(engine.datagram_check), DATAGRAM_CHECKS_MAX
    yield "TUNNELS_MAX", len(engine.tunnels), 2 * TUNNELS_MAX
    yield "the member list (faulty paths)", len(engine.context.paths), len(engine.membership)


def _rows(node: Node) -> Iterator[Measure]:
    """Return the maximum of each per-member measure."""
    evidence = accusations = size = 0
    for member in node.engine.membership:
        entry = member.entry
        evidence = max(evidence, len(member.evidence))
        accusations = max(accusations, len(entry.accusations))
        size = max(size, len(entry.record.raw))
    yield "EVIDENCE_MAX", evidence, EVIDENCE_MAX
    yield "ACCUSATIONS_MAX", accusations, ACCUSATIONS_MAX
    yield "RECORD_SIZE_MAX", size, RECORD_SIZE_MAX


def _budgets(node: Node) -> tuple[Budget, ...]:
    engine = node.engine
    updates, local = engine.updates, engine.local
    return (
        updates._corrections,
        updates._filter._accusations,
        updates._filter._records,
        engine.revocation_handler._budget,
        engine.facts._gossiped,
        engine.facts._synced,
        engine.facts._watermarks,
        local._refutations,
        local._doubts,
    )
