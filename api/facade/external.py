"""External nodes: machines without an agent, registered in the catalog with their services and checks.

Any member can register or deregister one, for the whole cluster. Their checks are never run: each keeps the status that
it was registered with.
"""

from collections.abc import Sequence

from shoal.api.facade.agent_service import authorize_service
from shoal.api.facade.errors import MemberNamed
from shoal.node.node import Node
from shoal.node.services.external_registry import TOMBSTONES_MAX
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.external import ExternalKey, ExternalNode, Part, external_id
from shoal.protocol.catalog.service import NoSuchService, Service, name_service
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.facts.vivaldi import DIMENSIONS, Coordinate
from shoal.protocol.wire.text import fold_name


class ExternalNodes:
    """Commands on external nodes; `CatalogView` lists them."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._entries = node.catalog.external

    async def register(
        self, node: ExternalNode, service: Service | None, checks: Sequence[Check], *, replace_node: bool
    ) -> None:
        """Register a node with a service and checks, all or nothing. Only `replace_node` changes an existing node.

        Raises:
            MemberNamed: a member has that name.
            NoSuchService: a check refers to a service that the node does not have.
        """
        name = node.name
        self._reject_member(name)
        bodies: dict[ExternalKey, bytes] = {}
        if replace_node or not self._entries.has_node(name):
            bodies[_key(name, Part.NODE)] = node.checked().encode()
        if service is not None:
            service = name_service(service)
            requested = bodies | {_key(name, Part.SERVICE, service.id): service.encode()}
            if any(self._entries.body(key) != body for key, body in requested.items()):
                authorize_service(service.id, service.name)
        for check in checks:
            if check.service_id and not self._has_service(name, check.service_id, service):
                raise NoSuchService(check.service_id)
            bodies[_key(name, Part.CHECK, check.id)] = check.checked().encode()
        if service is not None:  # last, because without its checks it would appear healthy
            bodies[_key(name, Part.SERVICE, service.id)] = service.encode()
        for key in bodies:
            key.encode()  # rejects a key that cannot be published before anything is stored
        is_new = any(not self._entries.body(key) for key in bodies)  # monitors repeat this call as a heartbeat
        await self._node.external.save(bodies)
        if is_new:
            self._record("register", name, service.id if service else ", ".join(check.id for check in checks))

    async def deregister(self, node: str, *, service_id: str = "", check_id: str = "") -> bool:
        """Remove a service with its checks, a check, or the whole node; False if it does not exist.

        A member remembers a limited number of deregistrations. Beyond that, the node's own entry has priority, then its
        services, then its checks.

        Raises:
            MemberNamed: a member has that name.
        """
        self._reject_member(node)
        standing = self._entries.registered_keys(node)
        if service_id:
            removed = [key for key in standing if self._is_of_service(key, service_id)]
        elif check_id:
            removed = [key for key in standing if (key.part, key.id) == (Part.CHECK, check_id)]
        else:
            removed = standing
        removed = sorted(removed, key=lambda key: list(Part).index(key.part))[:TOMBSTONES_MAX]
        await self._node.external.save(dict.fromkeys(removed, b""))
        if removed:
            self._record("deregister", node, service_id or check_id)
        return bool(removed)

    def _record(self, verb: str, node: str, id: str) -> None:
        text = f"had {id} {verb}ed in the catalog" if id else f"was {verb}ed as an external node"
        self._node.history.record_action(f"{verb}-external", node, text, id=id, is_routine=True)

    async def place(self, node: str, coordinate: Coordinate) -> bool:
        """Set the coordinate of an external node; False if it does not exist."""
        if len(coordinate.vec) != DIMENSIONS:
            raise InvalidRequest("incompatible coordinate")
        if not coordinate.is_sound:
            raise InvalidRequest("invalid coordinate")
        if not self._entries.has_node(node):
            return False
        await self._node.external.save({_key(node, Part.COORDINATE): coordinate.encode()})
        return True

    def _reject_member(self, name: str) -> None:
        member = self._node.membership.find_in_any_case(name)
        if member is not None and member.status is not Status.LEFT:
            raise MemberNamed(name)

    def _has_service(self, node: str, service_id: str, added: Service | None) -> bool:
        if added is not None and added.id == service_id:
            return True
        return bool(self._entries.body(_key(node, Part.SERVICE, service_id)))

    def _is_of_service(self, key: ExternalKey, service_id: str) -> bool:
        if key.part is Part.CHECK:
            held = self._node.catalog.of(external_id(key.node)).checks.get(key.id)
            return held is not None and held.value.service_id == service_id
        return (key.part, key.id) == (Part.SERVICE, service_id)


def _key(node: str, part: Part, id: str = "") -> ExternalKey:
    return ExternalKey(fold_name(node), part, id)
