"""Whatever members send, and however they end and return, the catalog raises nothing and shows what the engine holds.

The bounds are made small, so that a few facts reach each of them.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import count
from random import Random

import pytest

from shoal.node.services import removal_queue
from shoal.node.services.removal_queue import REMOVALS_PER_ITERATION
from shoal.protocol.catalog.check import Check, CheckStatus, check_key
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part, external_id
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.error import MalformedMessage
from shoal.protocol.status import Status
from shoal.protocol.swim.facts.vivaldi import Coordinate
from shoal.protocol.swim.members import fact_overflow as overflow
from shoal.protocol.swim.members import fact_store as store
from shoal.protocol.swim.members.fact_digest import COORDINATE_KEY
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Statement
from tests.node.catalog_feed import FedNode, external_names, instances_of, tags_of
from tests.protocol.swim.bench import FIRST, ME, PEER, SUBJECT
from tests.protocol.wire.fact_sample import sign_fact, sign_watermark
from tests.protocol.wire.sample import HOME, Author, author
from tests.support.effort import examples

OWNERS = [author(number) for number in range(10, 14)]
IDS = ("a", "b", "c")
EXTERNAL_KEYS = (ExternalKey("x", Part.NODE), ExternalKey("x", Part.SERVICE, "a"), ExternalKey("x", Part.CHECK, "a"))
KEYS = (*map(service_key, IDS), *map(check_key, IDS), COORDINATE_KEY, *(key.encode() for key in EXTERNAL_KEYS), b"s")
GARBAGE = b"\xc1"


def _value(rng: Random, key: bytes, version: int) -> bytes:
    """Draw what stands under a key: mostly what belongs there, else nothing or garbage."""
    if rng.random() < 0.2:
        return rng.choice((b"", GARBAGE))
    service = Service("a", rng.choice(("web", "Web", "db")), ("t" * rng.choice((1, 300)),)).encode()
    check = Check("a", str(version), rng.choice(list(CheckStatus)), service_id=rng.choice(("", *IDS))).encode()
    if key.startswith(b"x"):
        body = {b"n": ExternalNode("x", str(version)).encode(), b"s": service, b"c": check}[key[1:2]]
        return ExternalEntry(version, body).encode()
    return {b"s": service, b"c": check, b"v": Coordinate().encode()}[key[:1]]


def _statements(rng: Random, node: FedNode, versions: Iterator[int]) -> list[Statement]:
    """Draw what happens to one member."""
    who, version = rng.choice(OWNERS), next(versions)
    member = node.engine.membership.get(who.id)
    incarnation = FIRST if member is None else member.record.incarnation
    record = who.record(version, name=rng.choice(("n", "N", "x")))
    facts: list[Statement] = [
        sign_fact(who, key, next(versions), _value(rng, key, version)) for key in rng.sample(KEYS, rng.randint(1, 6))
    ]
    choices: list[list[Statement]] = [
        facts,
        facts,
        [record, *facts],
        [record],
        [who.record(version, has_left=True)],
        [sign_watermark(who, version - rng.randrange(20))],
        [PEER.accuse(who.id, incarnation), PEER.evict(who.id, incarnation, prune=True)],
        [PEER.revoke(who.id, version), PEER.revoke(who.id, next(versions), revoked=False), *rng.choice(([], [record]))],
    ]
    if rng.random() < 0.02:
        return [PEER.revoke(ME.id, version), PEER.revoke(ME.id, next(versions), revoked=False)]
    return rng.choice(choices)


def _decoded(node: FedNode, owner: MemberId, key: bytes, decode: Callable[[bytes], object]) -> object:
    fact = node.engine.membership.facts.get(owner, key)
    with suppress(MalformedMessage):
        return None if fact is None else decode(fact.value)
    return None


def _check_against_engine(node: FedNode) -> None:
    """Compare the catalog with the facts in the engine, read plainly."""
    catalog, membership = node.catalog, node.engine.membership
    instances = set()
    for who in OWNERS:
        held, member = catalog.of(who.id), membership.get(who.id)
        for id in IDS:
            service = _decoded(node, who.id, service_key(id), partial(Service.decode, id))
            check = _decoded(node, who.id, check_key(id), partial(Check.decode, id))
            assert (held.services[id].value if id in held.services else None) == service
            assert (held.checks[id].value if id in held.checks else None) == check
            if service is not None and member is not None and member.serf_status is not Status.LEFT:
                instances.add((who.id, service))
        assert held.coordinate == _decoded(node, who.id, COORDINATE_KEY, Coordinate.decode)
        assert member is not None or who.id not in catalog.listings.nodes
    by_name = sorted(catalog._membership, key=catalog._membership.shown_name)
    present = [one.id for one in by_name if one.serf_status is not Status.LEFT]
    assert [id for id in catalog.shown_ids() if id != external_id("x")] == present
    assert all(catalog.nodes.members.get(who.id) == catalog.nodes._read_member(who.id) for who in OWNERS)
    listed = {(id, held.value) for name in tags_of(catalog) for id, held in instances_of(catalog, name)}
    assert {pair for pair in listed if pair[0] != external_id("x")} == instances
    for key in EXTERNAL_KEYS:
        entries = {who.id: _decoded(node, who.id, key.encode(), ExternalEntry.decode) for who in OWNERS}
        found = {id: entry.rank for id, entry in entries.items() if isinstance(entry, ExternalEntry)}
        assert {id: entry.rank for id, entry in catalog.external.copies(key).items()} == found
        assert all(catalog.external.get(key).rank >= rank for rank in found.values())  # an entry outlives its facts


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(12)))
def test_catalog_shows_what_the_engine_holds(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    """Members come, publish, rename, fail, leave, return, and are reaped or revoked, as is the node itself."""
    rng, versions = Random(seed), count(FIRST + 20)
    monkeypatch.setattr(removal_queue, "REMOVALS_PER_ITERATION", rng.choice((1, 3, 500)))
    monkeypatch.setattr(store, "FACTS_MAX", rng.choice((5, 50)))
    monkeypatch.setattr(store, "FACTS_TOTAL_SIZE_MAX", rng.choice((300, 2_000, 100_000)))
    monkeypatch.setattr(store, "OLD_MIN_S", rng.choice((0.0, 5.0)))
    monkeypatch.setattr(overflow, "OVERFLOW_SIZE_MAX", 700)
    monkeypatch.setattr(overflow, "OVERFLOW_TOTAL_MAX", 1_500)
    node = FedNode(Settings.lan(reap_after_s=60.0))
    for _ in range(80):
        node.receive(*(one for _ in range(rng.randint(1, 3)) for one in _statements(rng, node, versions)))
        tags_of(node.catalog)
        node.check_reports()
        if rng.random() < 0.3:
            node.catalog.removals.start_iteration()
        if rng.random() < 0.2:
            node.wait(rng.choice((1.0, 10.0, 40.0)))
        if rng.random() < 0.5:
            node.settle()
            _check_against_engine(node)
        if node.engine.standing.has_left:
            node.perform(node.engine.join(node.now, HOME)[1])


@pytest.mark.parametrize(("name", "is_shown"), [("x", True), ("X", True), ("y", False), ("xx", False)])
def test_external_node_is_listed_only_under_the_name_in_its_key(name: str, is_shown: bool) -> None:
    """Otherwise a member could list a second node with the same name, which nobody could look up or deregister."""
    node, key = FedNode(), ExternalKey("x", Part.NODE).encode()
    for version, one in enumerate(("x", name), 1):
        node.receive(sign_fact(PEER, key, version, ExternalEntry(version, ExternalNode(one, "host").encode()).encode()))
    assert external_names(node.catalog) == [name] * is_shown


@pytest.mark.parametrize("id", [b"", b"\xff", b"x" * 321], ids=len)
def test_fact_with_an_invalid_id_is_ignored(id: bytes) -> None:
    """The ID is empty, not UTF-8 or too long."""
    node = FedNode()
    node.receive(sign_fact(PEER, b"s" + id, 1, Service("a", "web").encode()))
    node.receive(sign_fact(PEER, b"c" + id, 2, Check("a", "up").encode()))
    assert node.catalog.of(PEER.id).is_empty


def _offers(who: Author, numbers: range) -> list[Statement]:
    return [sign_fact(who, service_key(str(n)), 1 + n, Service(str(n), "web").encode()) for n in numbers]


def _leave_and_wait(node: FedNode) -> None:
    node.receive(SUBJECT.record(FIRST + 1, has_left=True))
    node.wait(61.0)


ENDS: dict[str, Callable[[FedNode], None]] = {
    "it is revoked": lambda node: node.receive(PEER.revoke(SUBJECT.id)),
    "it leaves and is reaped": _leave_and_wait,
    "the node itself is revoked": lambda node: node.receive(PEER.revoke(ME.id)),
}


@pytest.mark.parametrize("end", ENDS.values(), ids=ENDS.keys())
def test_removing_a_member_with_more_services_than_one_batch_succeeds(end: Callable[[FedNode], None]) -> None:
    node = FedNode(Settings.lan(reap_after_s=60.0))
    node.receive(SUBJECT.record(FIRST), *_offers(SUBJECT, range(REMOVALS_PER_ITERATION + 10)))
    end(node)
    assert not instances_of(node.catalog, "web")
    node.settle()
    assert SUBJECT.id not in node.catalog.listings.nodes


def test_flood_of_facts_does_not_outrun_their_removal(monkeypatch: pytest.MonkeyPatch) -> None:
    """Facts that displace each other fill the catalog no more than the engine, also while its task gets no turn."""
    monkeypatch.setattr(removal_queue, "REMOVALS_PER_ITERATION", 1)
    monkeypatch.setattr(store, "FACTS_MAX", 10)
    node = FedNode()
    node.receive(*_offers(PEER, range(200)))
    assert len(node.catalog.of(PEER.id).services) <= 11


@pytest.mark.parametrize("subject", ["owners", "the node itself"])
def test_removal_batch_limit_applies_across_owners(monkeypatch: pytest.MonkeyPatch, subject: str) -> None:
    monkeypatch.setattr(removal_queue, "REMOVALS_PER_ITERATION", 20)
    owners = [author(number) for number in range(10, 30)]
    node = FedNode()
    node.receive(*(one for who in owners for one in (who.record(FIRST), *_offers(who, range(10)))))
    node.receive(*(PEER.revoke(who.id) for who in (owners if subject == "owners" else [ME])))
    assert not instances_of(node.catalog, "web")
    assert sum(len(node.catalog.of(who.id).services) for who in owners) >= 200 - 20
    node.settle()
    assert not any(node.catalog.of(who.id).services for who in owners)
