"""The services of the whole cluster as this node knows them, by node and by name, with an index for each answer.

Read from the facts of all members. Each change gets the next number, and each answer that shows it takes that number as
its index; tasks that wait for an answer wake then (`node.services.topic_index`). Names are compared without case, as in
Consul: names that differ in case alone are one answer.

The cost of a change does not grow with the instances of one name, nor with the services of its node: instances are kept
by member, and what shows beside all services of a node has one topic for all of them.

External nodes, which run no agent, are held as members are, under an id made of their name, in which only the case of A
to Z is ignored. An external node that has the name of a member is not shown.

An instance whose checks have not all arrived is listed with a stand-in check (`node.services.completeness`), so every
reader of the catalog gets its status right without knowing about manifests.
"""

import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TypeVar

from shoal.node.clock import unix_ms
from shoal.node.services.completeness import Completeness
from shoal.node.services.external_entries import AHEAD_MAX_MS, ExternalEntries
from shoal.node.services.removal_queue import Removal, RemovalQueue
from shoal.node.services.topic_index import Topic, TopicIndex
from shoal.protocol.catalog.check import Check, CheckStatus, is_pending_id
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part, external_id
from shoal.protocol.catalog.key import CatalogKind, check_key, read_key, service_key
from shoal.protocol.catalog.listed import Indexed
from shoal.protocol.catalog.manifest import (
    NODE_MANIFEST_KEY,
    NODE_SCOPE,
    Manifest,
    decode_token,
    external_token,
    pending_check,
    pending_id,
)
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import MalformedMessage
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change
from shoal.protocol.swim.facts.coordinate_tracker import COORDINATE_KEY
from shoal.protocol.swim.facts.vivaldi import Coordinate
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.text import fold_name

NODES: Topic = ("nodes", "")
SERVICES: Topic = ("services", "")
ALL_CHECKS: Topic = ("checks", "")
COORDINATES: Topic = ("coordinates", "")
AVAILABILITY: Topic = ("availability", "")
"""Changes when a node fails or returns, and when maintenance begins or ends."""

T = TypeVar("T")

_log = logging.getLogger("shoal.catalog")


@dataclass(slots=True)
class NodeFacts:
    """What one member publishes."""

    services: dict[str, Indexed[Service]] = field(default_factory=dict)
    checks: dict[str, Indexed[Check]] = field(default_factory=dict)
    """Including the stand-ins for checks that have not arrived."""
    completeness: Completeness | None = None
    """Created with the first service, check or manifest."""
    coordinate: Coordinate | None = None
    create_index: int = 0
    modify_index: int = 0
    """Of the last change of its name, address or tags."""
    status_index: int = 0
    """Of the change by which it joined, failed or returned."""

    @property
    def is_empty(self) -> bool:
        """Whether it publishes nothing."""
        return not (self.services or self.checks or self.coordinate or self.has_manifest)

    @property
    def has_manifest(self) -> bool:
        """Whether it publishes a manifest of its node checks."""
        return self.completeness is not None and self.completeness.has_node_manifest


@dataclass(frozen=True, slots=True)
class _Shown:
    """What the catalog shows of a member itself."""

    name: str
    own_name: str
    """The name in its record: `name` without the suffix that makes it unique."""
    datacenter: str
    details: tuple[object, ...]
    """Its address and tags."""
    is_failed: bool


class Catalog:
    """Built from facts as they arrive; `handle_change` adds and removes members."""

    def __init__(
        self,
        membership: Membership,
        first_index: int,
        unix_ms: Callable[[], int] = unix_ms,
    ) -> None:
        self.topics = TopicIndex(first_index, self._sources)
        self.external = ExternalEntries()
        """The entries of all members."""
        self._membership = membership
        self._unix_ms = unix_ms
        self._nodes: dict[MemberId, NodeFacts] = {}
        self._shown: dict[MemberId, _Shown] = {}
        self._names: Counter[str] = Counter()
        """Of all members shown, in lower case."""
        self._name_holders: dict[str, MemberId] = {}
        """The members that are shown by the name in their record; others of that name have a suffix."""
        self._show_all()
        self._external_nodes: dict[MemberId, ExternalNode] = {}
        self._external_names: dict[MemberId, str] = {}
        """As in their keys, of all that have an entry."""
        self._by_name: dict[str, dict[MemberId, dict[str, None]]] = {}
        """Ids of instances by owner, by the name of their service in lower case."""
        self.removals = RemovalQueue()

    async def run(self) -> None:
        """Carry out the removals that were put off, until cancelled."""
        await self.removals.run()

    # --- asking ---------------------------------------------------------------------------------

    def members(self) -> list[Member]:
        """Return the members the catalog shows, by shown name: all that have not left."""
        shown = self._membership.shown_name
        return sorted((m for m in self._membership if m.serf_status is not Status.LEFT), key=shown)

    def of(self, id: MemberId) -> NodeFacts:
        """Return what a member publishes."""
        held = self._nodes.get(id)
        floor = self.topics.floor
        return NodeFacts(create_index=floor, modify_index=floor) if held is None else held

    def external_node(self, id: MemberId) -> ExternalNode | None:
        """Return the external node of an id; None: it is a member's, or the node is not shown."""
        return self._external_nodes.get(id) if self._is_shown(id) else None

    def shown_ids(self, service: str | None = None) -> list[MemberId]:
        """Return the nodes that are shown, by name: all, or those that offer a service, its name in any case."""
        ids = (*self._shown, *self._external_nodes) if service is None else self._by_name.get(service.lower(), ())
        names = {id: shown.name for id in ids if (shown := self._shown.get(id) or self.external_node(id))}
        return sorted(names, key=names.__getitem__)

    def services(self) -> Iterator[list[Indexed[Service]]]:
        """Yield the services of each node as they are by then; none of a node that is not shown."""
        for id in tuple(self._nodes):
            yield list(self.of(id).services.values()) if self._is_shown(id) else []

    def instances(self, name: str, owner: MemberId) -> list[Indexed[Service]]:
        """Return a node's instances of a service by id, whose names may differ in case."""
        ids = self._by_name.get(name.lower(), {}).get(owner, ())
        return [self._nodes[owner].services[id] for id in sorted(ids)]

    def datacenters(self) -> set[str]:
        """Return the data centres of the members that are shown."""
        return {shown.datacenter for shown in self._shown.values()}

    def alive_in(self, datacenter: str) -> list[MemberId]:
        """Return the members of a data centre that are shown, and not as failed."""
        return [id for id, shown in self._shown.items() if shown.datacenter == datacenter and not shown.is_failed]

    def find(self, name: str) -> MemberId | None:
        """Return the id of the node that the catalog shows under a name, in any case: an external node, or a member."""
        if self.external_node(external_id(name)) is not None:
            return external_id(name)
        member = self._membership.find_in_any_case(name)
        return None if member is None or member.serf_status is Status.LEFT else member.id

    def _is_shown(self, id: MemberId) -> bool:
        external = self._external_nodes.get(id)
        if external is not None:
            return not self._names[fold_name(external.name)]
        member = self._membership.get(id)
        return member is not None and member.serf_status is not Status.LEFT

    # --- changes --------------------------------------------------------------------------------

    def rebuild(self) -> None:
        """Rebuild after the member list changed as a whole; every answer may have changed, so all that wait wake."""
        owners = [id for id in self._nodes if id not in self._external_names] + self.external.owners()
        others = (id for id in dict.fromkeys(owners) if id != self._membership.own_id)
        self.removals.add(removal for id in others for removal in self._removals_of(id))
        self._show_all()
        self.topics.touch_all()

    def _show_all(self) -> None:
        shown = {member.id: self._show(member.id) for member in self._membership}
        self._shown = {id: one for id, one in shown.items() if one is not None}
        self._names = Counter(one.name.lower() for one in self._shown.values())
        self._name_holders = {one.name: id for id, one in self._shown.items() if one.name == one.own_name}

    def handle_change(self, change: Change) -> None:
        """Handle a change of the member list.

        A suspicion shows nowhere here and wakes nobody, unless the member was accused before this node met it.
        """
        self.update_member(change.id)
        self._forget(change.id)

    def update_member(self, subject: MemberId) -> None:
        """Compare a member with what is shown of it. No change is reported of this node's own joins and leaves."""
        ids, seen = [subject], {subject}
        for id in ids:  # it grows: one message may rename several members, and the change of each comes later
            before, now, member = self._shown.get(id), self._show(id), self._membership.get(id)
            if before == now and id != subject:
                continue
            names = {one.own_name for one in (before, now) if one} | ({member.record.name} if member else set())
            for name in sorted(names):  # where a member takes or gives up a name, another may now be shown under it
                for other in (self._name_holders.get(name), self._membership.names.holder(name)):
                    if other is not None and other not in seen:
                        seen.add(other)
                        ids.append(other)
            if before != now:
                self._replace_shown(id, before, now)

    def _show(self, id: MemberId) -> _Shown | None:
        member = self._membership.get(id)
        if member is None or member.serf_status is Status.LEFT:
            return None
        record = member.record
        return _Shown(
            self._membership.shown_name(member),
            record.name,
            datacenter_of(member),
            (record.address, record.tags),
            member.serf_status is Status.FAILED,
        )

    def _replace_shown(self, id: MemberId, before: _Shown | None, now: _Shown | None) -> None:
        topics: list[Topic] = [("node", one.name.lower()) for one in (before, now) if one is not None]
        sources: list[Topic] = [("service", id)]
        if before is None or now is None or (before.name, before.datacenter) != (now.name, now.datacenter):
            topics += [NODES, SERVICES, ALL_CHECKS]
            sources.append(("checks", id))
        else:
            if before.details != now.details:
                topics.append(NODES)
            if before.is_failed != now.is_failed:
                topics += [ALL_CHECKS, AVAILABILITY]
        for one, sign in ((before, -1), (now, 1)):
            if one is not None:
                self._count_name(one.name.lower(), sign)
                external = external_id(one.name)  # the external node that this member hides, or hid
                topics += self._topics_of_external(external)
                sources += _all_services_of(external)
        if before is not None and self._name_holders.get(before.name) == id:
            del self._name_holders[before.name]
        if now is not None and now.name == now.own_name:
            self._name_holders[now.name] = id
        index = self.topics.touch(topics, sources)
        if now is None:
            self._shown.pop(id, None)
            return
        self._shown[id] = now
        facts = self._nodes.setdefault(id, NodeFacts(create_index=index))
        if before is None or before.is_failed != now.is_failed:
            facts.status_index = index
        if before is None or replace(before, is_failed=now.is_failed) != now:
            facts.modify_index = index

    def _count_name(self, name: str, change: int) -> None:
        self._names[name] += change
        if not self._names[name]:
            del self._names[name]

    def apply_fact(self, owner: MemberId, fact: Fact | None) -> None:
        """Apply a fact of a member; None: the member is forgotten with all its facts."""
        if fact is None:
            self.removals.add(self._removals_of(owner))
            return
        self.removals.keep_pace()
        self._put(owner, fact.key, fact.value, fact.metadata)

    def _put(self, owner: MemberId, key: bytes, value: bytes, metadata: bytes = b"", *, is_lost: bool = False) -> None:
        """Show a value under a member's key. A malformed one shows nothing, as on a node that never had the former.

        `is_lost` means that the fact was dropped without a tombstone, so its owner may still publish it.
        """
        facts = self._nodes.get(owner)
        if facts is None:
            facts = self._nodes[owner] = NodeFacts(create_index=self.topics.newest, modify_index=self.topics.newest)
        try:
            external, own = ExternalKey.decode(key), read_key(key)
        except MalformedMessage as error:
            _log.debug("dropped a malformed fact: %s", error)
            return
        if key == COORDINATE_KEY:
            facts.coordinate = _read(value, Coordinate.decode)
            self.topics.touch((COORDINATES,))
        elif key == NODE_MANIFEST_KEY:
            self._put_manifests(owner, facts, NODE_SCOPE, _read_manifests(value), is_unknown=is_lost)
        elif external is not None:
            self._put_external(owner, external, value, metadata, is_lost=is_lost)
        elif own is None:  # a watermark, or a kind of a later version
            return
        elif own.kind is CatalogKind.SERVICE:
            service = _read(value, partial(Service.decode, own.id))
            self._put_service(owner, facts, own.id, service, _read_manifests(metadata))
        else:
            check = _read(value, partial(Check.decode, own.id))
            self._put_check(owner, facts, own.id, check, decode_token(metadata), is_lost=is_lost)

    def node_topic(self, owner: MemberId) -> Topic:
        """Return the answer that shows a member, or an external node, with all its services."""
        if owner in self._external_names:
            return ("node", self._external_names[owner].lower())
        member = self._membership.get(owner)
        return ("node", "" if member is None else self._membership.shown_name(member).lower())

    def _put_service(
        self, owner: MemberId, facts: NodeFacts, id: str, service: Service | None, manifests: tuple[Manifest, ...]
    ) -> None:
        held = facts.services.get(id)
        if held is None or held.value != service:
            self._show_service(owner, facts, id, service)
        self._put_manifests(owner, facts, id, () if service is None else manifests, is_unknown=held is None)

    def _put_manifests(
        self, owner: MemberId, facts: NodeFacts, scope: str, manifests: tuple[Manifest, ...], *, is_unknown: bool
    ) -> None:
        scopes = self._completeness(owner, facts).put_manifests(scope, manifests, is_unknown=is_unknown)
        self._show_pending(owner, facts, scopes)

    def _put_check(
        self, owner: MemberId, facts: NodeFacts, id: str, check: Check | None, token: int, *, is_lost: bool
    ) -> None:
        if not is_pending_id(id):
            self._show_check(owner, facts, id, check)
        self._show_pending(owner, facts, self._completeness(owner, facts).put_check(id, check, token, is_lost=is_lost))

    def _completeness(self, owner: MemberId, facts: NodeFacts) -> Completeness:
        if facts.completeness is None:
            facts.completeness = Completeness(is_external=owner in self._external_names)
        return facts.completeness

    def _show_pending(self, owner: MemberId, facts: NodeFacts, scopes: list[str]) -> None:
        """Add, change or remove the stand-in checks of some scopes."""
        for scope in scopes:
            id, status = pending_id(scope), self._completeness(owner, facts).pending_status(scope)
            shown = facts.checks[id].value.status if id in facts.checks else CheckStatus.PASSING
            if status is not shown:
                self._show_check(
                    owner, facts, id, None if status is CheckStatus.PASSING else pending_check(scope, status)
                )

    def _show_service(self, owner: MemberId, facts: NodeFacts, id: str, service: Service | None) -> None:
        held = facts.services.get(id)
        topics: list[Topic] = [SERVICES, self.node_topic(owner)]
        for one in (service, held.value if held else None):
            if one is not None:
                topics += _service_topics(one.name)
        if facts.checks and _labels(service) != _labels(held.value if held else None):
            topics.append(ALL_CHECKS)  # a check is listed with its service's name and tags
        index = self.topics.touch(topics)
        if held is not None:
            self._unlist(held.value.name, owner, id)
            del facts.services[id]
        if service is not None:
            facts.services[id] = Indexed(service, held.create_index if held else index, index)
            self._by_name.setdefault(service.name.lower(), {}).setdefault(owner, {})[id] = None

    def _unlist(self, name: str, owner: MemberId, id: str) -> None:
        owners = self._by_name[name.lower()]
        del owners[owner][id]
        if not owners[owner]:
            del owners[owner]
        if not owners:
            del self._by_name[name.lower()]

    def _sources(self, topic: Topic) -> Collection[Topic]:
        """Return the further topics that change an answer about a service: one for each node that offers it."""
        kind, name = topic
        if kind not in ("service", "checks") or not isinstance(name, str):
            return ()
        return [(kind, owner) for owner in self._by_name.get(name, ())]

    def _show_check(self, owner: MemberId, facts: NodeFacts, id: str, check: Check | None) -> None:
        held = facts.checks.get(id)
        topics: list[Topic] = [ALL_CHECKS, self.node_topic(owner)]
        sources: tuple[Topic, ...] = ()
        for one in (check, held.value if held else None):
            if one is not None and one.may_be_maintenance:
                topics.append(AVAILABILITY)
            if one is not None and not one.service_id:  # a node's check shows beside each of its services
                sources = _all_services_of(owner)
            elif one is not None and one.service_id in facts.services:
                topics += _service_topics(facts.services[one.service_id].value.name)
        index = self.topics.touch(topics, sources)
        if check is None:
            facts.checks.pop(id, None)
        else:
            facts.checks[id] = Indexed(check, held.create_index if held else index, index)

    def _put_external(self, owner: MemberId, key: ExternalKey, value: bytes, metadata: bytes, *, is_lost: bool) -> None:
        entry = _read(value, ExternalEntry.decode)
        if entry is not None and entry.written_at > self._unix_ms() + AHEAD_MAX_MS:
            entry = None
        is_changed = self.external.put(owner, key, entry, _read(metadata, Manifest.decode))
        if is_changed or (key.part is Part.SERVICE and self.external.body(key)):  # its manifests may have changed
            self._show_external(key, is_lost=is_lost)

    def _show_external(self, key: ExternalKey, *, is_lost: bool) -> None:
        """Show the newest entry under a key of an external node."""
        id, body = external_id(key.node), self.external.body(key)
        self._external_names[id] = key.node
        newest = self.topics.newest
        facts = self._nodes.setdefault(id, NodeFacts(create_index=newest, modify_index=newest))
        match key.part:
            case Part.NODE:
                node = _read(body, ExternalNode.decode)
                is_named_so = node is not None and fold_name(node.name) == key.node
                self._show_external_node(id, facts, node if is_named_so else None)
            case Part.SERVICE:
                service = _read(body, partial(Service.decode, key.id))
                self._put_service(id, facts, key.id, service, self.external.manifests(key))
            case Part.CHECK:
                check = _read(body, partial(Check.decode, key.id))
                self._put_check(id, facts, key.id, check, external_token(check), is_lost=is_lost)
            case Part.COORDINATE:
                facts.coordinate = _read(body, Coordinate.decode)
                self.topics.touch((COORDINATES,))
        if facts.is_empty and id not in self._external_nodes:
            del self._nodes[id], self._external_names[id]

    def _show_external_node(self, id: MemberId, facts: NodeFacts, node: ExternalNode | None) -> None:
        index = self.topics.touch(self._topics_of_external(id), _all_services_of(id))
        if node is None:
            self._external_nodes.pop(id, None)
            return
        if id not in self._external_nodes:
            facts.create_index = index
        facts.modify_index = index
        self._external_nodes[id] = node

    def _topics_of_external(self, id: MemberId) -> list[Topic]:
        """Return the answers that show an external node, but for those about its services; none: it is unknown."""
        if id not in self._external_names:
            return []
        return [NODES, SERVICES, ALL_CHECKS, COORDINATES, self.node_topic(id)]

    # --- removals -------------------------------------------------------------------------------

    def drop_fact(self, fact: Fact) -> None:
        """Remove a fact that was dropped without a tombstone."""
        self.removals.add((partial(self._remove, fact.owner, fact.key),))

    def _removals_of(self, owner: MemberId) -> Iterator[Removal]:
        """Yield the removal of each entry of a member. The ids are copied: facts come and go between two removals."""
        remove = partial(partial, self._remove, owner)
        yield from (remove(key.encode()) for key in self.external.keys_of(owner))
        facts = self.of(owner)
        yield from (remove(service_key(id)) for id in tuple(facts.services))
        yield from (remove(check_key(id)) for id in tuple(facts.checks))
        if facts.has_manifest:
            yield remove(NODE_MANIFEST_KEY)
        if facts.coordinate is not None:
            yield remove(COORDINATE_KEY)
        yield partial(self._forget, owner)

    def _remove(self, owner: MemberId, key: bytes) -> None:
        """Remove an entry, unless its owner publishes under that key now: it may be back on the list."""
        held = self._membership.facts.get(owner, key)
        if held is None or not held.value:
            self._put(owner, key, b"", is_lost=True)
            self._forget(owner)

    def _forget(self, owner: MemberId) -> None:
        """Forget a member that is off the list, once nothing of it is left."""
        facts = self._nodes.get(owner)
        if facts is not None and facts.is_empty and self._membership.get(owner) is None:
            del self._nodes[owner]


def datacenter_of(member: Member) -> str:
    """Return the data centre in a member's tags, or the default."""
    return dict(member.record.tags).get("dc", "dc1")


def _read(data: bytes, decode: Callable[[bytes], T]) -> T | None:
    """Decode a value; None: it is empty, or malformed."""
    try:
        return decode(data) if data else None
    except MalformedMessage as error:
        _log.debug("dropped a malformed fact: %s", error)
        return None


def _read_manifests(data: bytes) -> tuple[Manifest, ...]:
    manifest = _read(data, Manifest.decode)
    return () if manifest is None else (manifest,)


def _labels(service: Service | None) -> tuple[str, tuple[str, ...]] | None:
    return None if service is None else (service.name, service.tags)


def _all_services_of(owner: MemberId) -> tuple[Topic, Topic]:
    """Return the topics that stand for every answer about a service of this node."""
    return ("service", owner), ("checks", owner)


def _service_topics(name: str) -> tuple[Topic, Topic]:
    lower = name.lower()
    return ("service", lower), ("checks", lower)
