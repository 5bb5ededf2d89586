"""The work that one change causes in a node's engine and catalog is the same in a crowd as among a few members.

The crowd is what an attacker with the cluster key can create: members of one name that all offer one service and
register one external node, and a member with thousands of services and checks.
"""

from collections.abc import Callable
from functools import cache, partial

import pytest

from shoal.node.services.catalog import Catalog
from shoal.protocol.catalog.check import Check, CheckStatus, check_key
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.swim.facts.vivaldi import Coordinate
from shoal.protocol.swim.members.fact_digest import COORDINATE_KEY
from shoal.protocol.wire.fact import Fact, encode_fact
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Statement, decode_statement
from tests.node.catalog_feed import feed
from tests.protocol.swim.bench import FIRST, ME, PEER, started
from tests.protocol.wire.sample import Author, author
from tests.support.work import count_lines

FEW, MANY = 30, 1_500
OWNER = author(500)
"""Offers a service for each member of the crowd, and as many checks of its node."""
EXTERNAL = ExternalKey("same", Part.NODE)
"""Hidden by the members of that name, and shown once there is none."""


class Crowd:
    """One node that knows the crowd."""

    def __init__(self, size: int) -> None:
        self.engine = started(ME, None, PEER.record(FIRST))
        self.catalog = Catalog(self.engine.membership, 1)
        self.version = 0
        self.members = [author(1_000 + number) for number in range(size)]
        for who in self.members:
            self.receive(who.record(FIRST, name="same"))
            self.publish(who, service_key("web"), Service("web", "web").encode())
            self.publish(who, EXTERNAL.encode(), self.external())
        self.receive(OWNER.record(FIRST, name="owner"))
        for number in range(size):
            self.offer(OWNER, number)
            self.check(OWNER, number)
            key = ExternalKey("same", Part.SERVICE, str(number))
            self.publish(OWNER, key.encode(), ExternalEntry(1, Service(str(number), f"x{number}").encode()).encode())

    def receive(self, statement: Statement) -> None:
        """Pass a statement from a sync to the engine, and its effects to the catalog."""
        self.engine.updates.accept_all(0.0, PEER.id, [Claim(statement)])
        for effect in self.engine.context.drain():
            feed(self.catalog, effect)

    def publish(self, who: Author, key: bytes, value: bytes) -> None:
        """Publish a fact of a member."""
        self.version += 1
        body = encode_fact(who.id, key, self.version, value)
        fact = decode_statement(who.sign(body) + body)
        assert isinstance(fact, Fact)
        self.receive(fact)

    def external(self) -> bytes:
        """Register the external node again, later than all before."""
        return ExternalEntry(self.version + 1, ExternalNode("same", f"10.0.0.{self.version % 250}").encode()).encode()

    def offer(self, who: Author, number: int, *tags: str) -> None:
        """Publish a service that no other member offers."""
        self.publish(who, service_key(str(number)), Service(str(number), f"s{number}", tags).encode())

    def check(self, who: Author, number: int, status: CheckStatus = CheckStatus.PASSING, service_id: str = "") -> None:
        """Publish the status of a check: without a service, one of its node."""
        self.publish(who, check_key(str(number)), Check(str(number), "c", status, service_id=service_id).encode())


@cache
def crowd(size: int) -> Crowd:
    """Return a crowd that each operation changes a little."""
    return Crowd(size)


ACTS: dict[str, Callable[[Crowd], None]] = {
    "one of the name comes": lambda held: held.receive(author(700).record(FIRST, name="same")),
    "one of the name changes": lambda held: held.receive(
        held.members[5].record(FIRST + 1, name="same", tags={"a": "b"})
    ),
    "one of the name leaves": lambda held: held.receive(held.members[6].record(FIRST + 1, name="same", has_left=True)),
    "the holder of the name leaves": lambda held: held.receive(
        held.members[0].record(FIRST + 1, name="same", has_left=True)
    ),
    "one takes another name": lambda held: held.receive(held.members[7].record(FIRST + 1, name="other")),
    "one is accused": lambda held: held.receive(PEER.accuse(held.members[8].id, FIRST)),
    "one is revoked": lambda held: held.receive(PEER.revoke(held.members[11].id)),
    "the holder of the name is revoked": lambda held: held.receive(PEER.revoke(held.members[1].id)),
    "one moves": lambda held: held.publish(held.members[12], COORDINATE_KEY, Coordinate((0.5, *(0.0,) * 7)).encode()),
    "the owner changes its tags": lambda held: held.receive(OWNER.record(FIRST + 1, name="owner", tags={"a": "b"})),
    "the owner takes another name": lambda held: held.receive(OWNER.record(FIRST + 2, name="same")),
    "a check of the owner": lambda held: held.check(OWNER, 3, CheckStatus.CRITICAL),
    "a check of one of its services": lambda held: held.check(OWNER, 4, CheckStatus.CRITICAL, "4"),
    "a service of the owner": lambda held: held.offer(OWNER, 5, "tag"),
    "a service that all offer": lambda held: held.publish(
        held.members[9], service_key("web"), Service("web", "web", ("tag",)).encode()
    ),
    "a service that all offer ends": lambda held: held.publish(held.members[9], service_key("web"), b""),
    "an entry of the external node": lambda held: held.publish(held.members[10], EXTERNAL.encode(), held.external()),
    "the end of that entry": lambda held: held.publish(held.members[10], EXTERNAL.encode(), b""),
}


@pytest.mark.slow
@pytest.mark.parametrize("act", ACTS.values(), ids=ACTS.keys())
def test_change_cost_is_independent_of_cluster_size(act: Callable[[Crowd], None]) -> None:
    few, many = (count_lines(partial(act, crowd(size))) for size in (FEW, MANY))
    assert many < few + 100
