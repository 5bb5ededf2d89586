"""`api.facade.catalog.CatalogView` over `node.services.catalog`."""

from collections.abc import Iterator, Sequence
from uuid import UUID

from shoal.api.facade.catalog import CatalogNode, Coordinate, Offer, SyncView, TopicWatch
from shoal.node.node import RESERVED_TAGS, Node
from shoal.node.services.listings import NodeFacts
from shoal.node.services.node_list import datacenter_of
from shoal.node.services.topic_index import Topic
from shoal.protocol.address import Address
from shoal.protocol.catalog.check import serf_health
from shoal.protocol.catalog.external import ExternalNode
from shoal.protocol.catalog.listed import Indexed, ListedCheck
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.swim.facts import vivaldi
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import MemberId, format_ulid, parse_ulid


class AgentCatalog:
    """The services of the cluster as this node knows them."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._catalog = node.catalog
        self._own_id = format_ulid(node.membership.own_id)

    @property
    def datacenter(self) -> str:
        """This node's own."""
        return self._node.config.datacenter

    # --- nodes ----------------------------------------------------------------------------------

    def datacenters(self) -> tuple[str, ...]:
        """Return the data centres of all nodes, this node's first."""
        others = self._catalog.datacenters() - {self.datacenter}
        return (self.datacenter, *sorted(others))

    def nodes(self) -> Iterator[CatalogNode]:
        """Yield all nodes by name, external ones among them."""
        return filter(None, map(self._view_of, self._catalog.shown_ids()))

    def node(self, name: str) -> CatalogNode | None:
        """Find a node by name, in another case if none has exactly this one."""
        id = self._catalog.find(name)
        return None if id is None else self._view_of(id)

    def _view(self, member: Member) -> CatalogNode:
        facts = self._catalog.of(member.id)
        is_local = member.id == self._node.membership.own_id
        coordinate = self._node.engine.coordinate
        if not is_local and coordinate is not None:  # without measurements there are no coordinates
            coordinate = facts.coordinate or vivaldi.ORIGIN
        return CatalogNode(
            id=str(UUID(bytes=member.id)),
            member_id=format_ulid(member.id),
            name=self._node.membership.shown_name(member),
            address=member.address,
            datacenter=datacenter_of(member),
            meta={key: value for key, value in member.record.tags if key not in RESERVED_TAGS},
            is_failed=member.serf_status is Status.FAILED,
            coordinate=show_coordinate(coordinate),
            create_index=facts.create_index,
            modify_index=facts.modify_index,
        )

    def _external_view(self, id: MemberId, node: ExternalNode) -> CatalogNode:
        facts = self._catalog.of(id)
        return CatalogNode(
            id=node.uuid,
            member_id=format_ulid(id),
            name=node.name,
            address=Address(node.address, 0),
            datacenter=node.datacenter,
            meta=dict(node.meta),
            is_failed=False,
            coordinate=show_coordinate(facts.coordinate),
            create_index=facts.create_index,
            modify_index=facts.modify_index,
            is_external=True,
            tagged_addresses=dict(node.tagged_addresses),
        )

    # --- services and checks --------------------------------------------------------------------

    def services(self) -> Iterator[Sequence[Indexed[Service]]]:
        """Yield the services of each node."""
        return self._catalog.services()

    def services_of(self, node: CatalogNode) -> Sequence[Indexed[Service]]:
        """Return a node's services by id."""
        held = self._facts(node).services
        return [held[id] for id in sorted(held)]

    def instances(self, service: str) -> Iterator[Offer]:
        """Yield the nodes of a service by name, each with its instances, in any case."""
        for id in self._catalog.shown_ids(service):
            view = self._view_of(id)
            if view is not None:
                yield view, self._catalog.instances(service, id)

    def _view_of(self, id: MemberId) -> CatalogNode | None:
        external = self._catalog.external_node(id)
        if external is not None:
            return self._external_view(id, external)
        member = self._node.membership.get(id)
        return None if member is None or member.serf_status is Status.LEFT else self._view(member)

    def checks_of(self, node: CatalogNode) -> Sequence[ListedCheck]:
        """Return a node's checks by id; an external node has no serfHealth, as nobody probes it."""
        facts = self._facts(node)
        is_local = node.member_id == self._own_id
        checks = [self._check(node, facts, id, is_local) for id in facts.checks]
        if not node.is_external:
            changed = facts.status_index or node.create_index
            checks.append(ListedCheck(serf_health(node.is_failed), node.name, None, node.create_index, changed))
        return sorted(checks, key=lambda listed: (listed.check.id.lower(), listed.check.id))

    def _check(self, node: CatalogNode, facts: NodeFacts, id: str, is_local: bool) -> ListedCheck:
        """List a check; one of this node with its status now and its whole output."""
        held = facts.checks[id]
        check = (self._node.services.check(id) if is_local else None) or held.value
        service = facts.services.get(check.service_id)
        return ListedCheck(
            check, node.name, None if service is None else service.value, held.create_index, held.modify_index
        )

    def _facts(self, node: CatalogNode) -> NodeFacts:
        return self._catalog.of(MemberId(parse_ulid(node.member_id)))

    # --- waiting --------------------------------------------------------------------------------

    @property
    def newest(self) -> int:
        """The largest index of all answers so far."""
        return self._catalog.topics.newest

    def index(self, watch: TopicWatch) -> int:
        """Return the index of an answer."""
        return self._catalog.topics.index(_topic(watch))

    async def wait(self, watch: TopicWatch, index: int) -> None:
        """Return once the index of an answer is above `index`."""
        await self._catalog.topics.wait(_topic(watch), index)

    # --- status ---------------------------------------------------------------------------------

    @property
    def sync(self) -> SyncView:
        """Whether the catalog may be served."""
        return self._node.catalog_sync

    def leader(self, datacenter: str) -> str:
        """Return the address of the alive member with the smallest id in a data centre."""
        return next(self._addresses(sorted(self._catalog.alive_in(datacenter))), "")

    def has_leader(self) -> bool:
        """Return whether the catalog has synced and any member is alive."""
        return not self.sync.is_partial and any(member.serf_status is Status.ALIVE for member in self._node.membership)

    def alive_addresses(self, datacenter: str) -> Sequence[str]:
        """Return the addresses of all alive members in a data centre, sorted."""
        return sorted(self._addresses(self._catalog.alive_in(datacenter)))

    def _addresses(self, ids: Sequence[MemberId]) -> Iterator[str]:
        return (str(member.address) for member in map(self._node.membership.get, ids) if member is not None)


def _topic(watch: TopicWatch) -> Topic:
    return (watch.kind, watch.name.lower())


def show_coordinate(held: vivaldi.Coordinate | None) -> Coordinate | None:
    """Return a coordinate as the API shows it."""
    return None if held is None else (tuple(held.vec), held.error, held.adjustment, held.height)
