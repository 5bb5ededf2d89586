"""The cost of merging a verified claim into the member list."""

import tracemalloc
from collections.abc import Iterator
from itertools import count, cycle

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.micro.material import INCARNATION, NOW_MS, Author, make_authors, make_keyring, read_as
from shoal.benchmarks.micro.roster import make_engine, receive_claims
from shoal.benchmarks.micro.scale import Scale, time_call, time_each
from shoal.protocol.swim.facts.vivaldi import ORIGIN
from shoal.protocol.swim.members.fact_digest import COORDINATE_KEY
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.members.merge import MemberState, merge
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.fact import Fact, encode_fact
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import SIGNATURE_SIZE

MEMBER_COUNT = 300
"""More than the number of accusations measured, so that each targets a different member."""
VIEW_SIZE = 3_000
"""Members of the list whose memory is measured."""
UPDATED_END = 42
"""The first 40 peers take turns changing, because a member's rate limit allows a burst of only 32."""


def measure(scale: Scale) -> Iterator[Figure]:
    """Measure a merge at three levels: the entry, the list, and the engine with all its side effects."""
    authors = make_authors(make_keyring(), MEMBER_COUNT + 2)
    accuser, subject = authors[0], authors[1]
    entries = [
        MemberState(subject.record(), tuple(author.accuse(subject.id) for author in authors[i : i + 4])) for i in (2, 4)
    ]
    yield time_call("two entries of 4 accusations each, merged", lambda: merge(entries[0], entries[1]), scale)

    membership = Membership(accuser.id, Settings.lan())
    held = [Claim(author.record()) for author in authors]
    for claim in held:
        membership.apply(0.0, claim)
    yield time_call("list: a record held already", lambda: membership.apply(0.0, held[1]), scale)
    yield from _measure_engine(scale, authors, held)
    yield measure_memory(make_authors(make_keyring(), min(VIEW_SIZE, max(scale.sync_sizes))))


def _measure_engine(scale: Scale, authors: list[Author], held: list[Claim]) -> Iterator[Figure]:
    sender = authors[1]
    engine = make_engine(authors[0])
    receive_claims(engine, sender, held)
    later, subjects = count(INCARNATION + 1), cycle(authors[2:UPDATED_END])
    yield time_call("engine: a record held already", lambda: receive_claims(engine, sender, held[2:3]), scale)
    yield time_each(
        "engine: a record with a larger incarnation",
        lambda: [next(subjects).claim(next(later))],
        lambda claims: receive_claims(engine, sender, claims),
        scale,
    )
    accused = iter(authors[UPDATED_END:])
    accusers = cycle(authors[1:])  # a single accuser would hit its rate limit
    yield time_each(
        "engine: the first accusation of a member",
        lambda: [Claim(next(accusers).accuse(next(accused).id))],
        lambda claims: receive_claims(engine, sender, claims),
        scale,
    )


def measure_memory(authors: list[Author]) -> Figure:
    """Measure the memory allocated for members, including their records and coordinates."""
    engine, sender, coordinate = make_engine(authors[0]), authors[1], ORIGIN.encode()
    tracemalloc.start()
    before = tracemalloc.get_traced_memory()[0]
    for author in authors:
        raw = bytes(SIGNATURE_SIZE) + encode_fact(author.id, COORDINATE_KEY, NOW_MS, coordinate)
        receive_claims(engine, sender, [author.claim(), Claim(read_as(Fact, raw))])
    grown = tracemalloc.get_traced_memory()[0] - before
    tracemalloc.stop()
    name = f"memory of a member, {len(engine.membership):,} listed with a coordinate each"
    return figure(name, "B", [grown / len(authors)])
