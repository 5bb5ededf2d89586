"""A catalog with a few members, set by a test, and the HTTP routes over it: no engine, no network."""

from types import SimpleNamespace
from typing import Any, cast

from quart_trio import QuartTrio

from shoal.api.facade.catalog import CatalogView
from shoal.node.node import Node
from shoal.node.services.catalog import Catalog
from shoal.protocol.catalog.check import Check, CheckStatus, check_key
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part
from shoal.protocol.catalog.read_policy import Decision, Outcome, ReadState
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.swim.facts import vivaldi
from shoal.protocol.swim.members.fact_digest import COORDINATE_KEY
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import Claim
from tests.api.http_client import make_app, make_consul_app
from tests.api.memory_node import MemoryNode
from tests.protocol.wire.sample import HOME, Author, author

FIRST_INDEX = 1_000
AUTHORS = (author(1), author(2), author(3))
"""The first is the node itself."""


class CatalogHarness:
    """The catalog of one node; each method changes it as an engine would."""

    def __init__(self) -> None:
        self.membership = Membership(AUTHORS[0].id, Settings.lan())
        self.catalog = Catalog(self.membership, FIRST_INDEX)
        self._clock = 0
        self.put_member(0, "n1")
        node = SimpleNamespace(
            catalog=self.catalog,
            completeness=SimpleNamespace(
                is_readable=True,
                is_partial=False,
                doubts_loss=False,
                is_partial_in=lambda _: False,
                state=lambda *_: ReadState(),
                decide=lambda *_: Decision(Outcome.SERVE),
                is_unconfirmed=lambda _: False,
            ),
            membership=self.membership,
            config=SimpleNamespace(datacenter="dc1"),
            engine=SimpleNamespace(coordinate=vivaldi.ORIGIN),
            local=SimpleNamespace(id=AUTHORS[0].id),
            services=SimpleNamespace(check=lambda id: None, result_count=0),
            members=lambda *statuses: [member for member in self.membership if member.status in statuses],
        )
        self.view: CatalogView = CatalogView(cast(Node, node))

    def apps(self) -> tuple[QuartTrio, QuartTrio]:
        """Return both apps over this catalog, without cached responses."""
        fake: Any = MemoryNode(1)
        fake.catalog = self.view
        return make_consul_app(fake), make_app(fake)

    def _tick(self) -> int:
        self._clock += 1
        return self._clock

    def _handle_change(self, who: Author) -> None:
        self.catalog.nodes.handle_change(Change(ChangeKind.UPDATE, who.id, "", HOME, 0, Status.ALIVE, 0.0))

    def put_member(self, who: int, name: str, *, leaves: bool = False, **tags: str) -> None:
        """Apply a member's record: it joins, changes or leaves."""
        record = AUTHORS[who].record(self._tick(), name=name, has_left=leaves, tags=tags)
        self.membership.apply(0.0, Claim(record))
        self._handle_change(AUTHORS[who])

    def fail(self, who: int) -> None:
        """Mark a live member failed, as this node's own verdict."""
        member = self.membership.get(AUTHORS[who].id)
        if who and member is not None and member.is_live:
            self.membership.mark_failed(0.0, member)
            self._handle_change(AUTHORS[who])

    def forget(self, who: int) -> None:
        """Remove a failed or left member from the list."""
        member = self.membership.get(AUTHORS[who].id)
        if who and member is not None and not member.is_live:
            self.membership.forget(member, 0.0)
            self._handle_change(AUTHORS[who])
            self.catalog.apply_fact(AUTHORS[who].id, None)

    def _apply_fact(self, who: int, key: bytes, value: bytes) -> None:
        if AUTHORS[who].id in {member.id for member in self.membership}:
            self.catalog.apply_fact(AUTHORS[who].id, Fact(b"", AUTHORS[who].id, key, self._tick(), value))

    def put_service(self, who: int, id: str, name: str, *tags: str) -> None:
        """Apply a service of a member."""
        self._apply_fact(who, service_key(id), Service(id, name, tags).encode())

    def remove_service(self, who: int, id: str) -> None:
        """Apply the removal of a service."""
        self._apply_fact(who, service_key(id), b"")

    def put_check(self, who: int, id: str, status: CheckStatus, service_id: str = "") -> None:
        """Apply a check of a member."""
        self._apply_fact(who, check_key(id), Check(id, id, status, service_id=service_id).encode())

    def remove_check(self, who: int, id: str) -> None:
        """Apply the removal of a check."""
        self._apply_fact(who, check_key(id), b"")

    def put_external_entry(self, who: int, node: str, part: Part, value: str) -> None:
        """Apply a member's entry of an external node; an empty value deregisters."""
        body = b""
        if value:
            match part:
                case Part.NODE:
                    body = ExternalNode(node, value, datacenter="dc1", meta=(("rack", "r1"),)).encode()
                case Part.SERVICE:
                    body = Service("a", value, (value,)).encode()
                case Part.CHECK:
                    body = Check("x", value, CheckStatus.PASSING, service_id="a").encode()
                case Part.COORDINATE:
                    body = vivaldi.Coordinate(height=len(value) / 100).encode()
        id = {Part.SERVICE: "a", Part.CHECK: "x"}.get(part, "")
        entry = ExternalEntry(self._tick(), body)
        self._apply_fact(who, ExternalKey(node.lower(), part, id).encode(), entry.encode())

    def set_coordinate(self, who: int, x: float) -> None:
        """Apply a member's coordinate."""
        place = vivaldi.Coordinate((x, *(0.0,) * 7), 0.5, 0.0, 0.001)
        self._apply_fact(who, COORDINATE_KEY, place.encode())
