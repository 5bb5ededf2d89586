"""The routes under /v1/peers.

Access is checked before the peer's existence and before the body is read.
"""

from typing import TypedDict

import msgspec
from quart import Blueprint

from shoal.api.answers.times import Moment
from shoal.api.facade import Facade
from shoal.api.facade.peers import PeerAnswer
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access, describe_caller
from shoal.api.http.body import json_response, read_body
from shoal.api.http.cache import CachedListing
from shoal.api.http.encoding import JsonList, format_moment
from shoal.api.http.operation import operation
from shoal.api.http.pipeline import DELETE, GET_HEAD, POST, PUT
from shoal.api.http.quart_app import make_blueprint
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem, Response
from shoal.api.openapi.parameters import IS_LOCAL, PRETTY
from shoal.node.runtime.scheduler import Steps


def peers_blueprint(facade: Facade, access: Access) -> Blueprint:
    """Return the routes of the Peers API. `access` accepts only a bearer token."""
    peers = PeerRoutes(facade)
    routes = (
        ("/v1/peers", GET_HEAD, peers.list),
        ("/v1/peers", POST, peers.add),
        ("/v1/peers/self", DELETE, peers.leave),
        ("/v1/peers/<path:peer_id>", GET_HEAD, peers.get),
        ("/v1/peers/<path:peer_id>", PUT, peers.rename),
        ("/v1/peers/<path:peer_id>", DELETE, peers.delete),
    )
    return make_blueprint("peers", routes, access)


class DeletedAnswer(TypedDict):
    """A peer that was revoked."""

    deleted: bool


class DepartureAnswer(TypedDict):
    """Confirmation that this node has left."""

    peer_id: str
    version: int
    is_active: bool
    deactivated_at: Moment


PeerListAnswer = list[PeerAnswer]


class PeerRequest(msgspec.Struct, frozen=True):
    """The body of POST /v1/peers."""

    address: str


class PeerChange(msgspec.Struct, frozen=True):
    """The body of PUT /v1/peers/{id}. If the name is missing or null, nothing changes.

    Other fields of a peer are ignored.
    """

    name: str | None = None


class PeerRoutes:
    """The handlers for /v1/peers."""

    def __init__(self, facade: Facade) -> None:
        self._facade = facade
        self._listing = CachedListing(lambda: facade.peers.version, self._select)

    def _select(self, is_local: bool | None) -> JsonList:
        return JsonList(self._facade.peers.list(), lambda peer: is_local in (None, peer["is_local"]))

    @operation(Scope.PEERS_READ, IS_LOCAL, PRETTY, answer=PeerListAnswer)
    def list(self, request: Request) -> Response | Steps[Response]:
        """List the peers, sorted by ID. Use `is_local` to select only this node or only the others."""
        query = request.query()
        is_local = None if query.first("is_local") is None else query.flag("is_local")
        return self._listing.response(query.is_pretty, is_local)

    @operation(Scope.PEERS_READ, PRETTY, answer=PeerAnswer)
    def get(self, request: Request, peer_id: str) -> Response:
        """Show one peer."""
        return json_response(request, _found(self._facade.peers.get(peer_id), peer_id))

    @operation(Scope.PEERS_WRITE, PRETTY, body=PeerRequest, answer=PeerAnswer, status=201)
    async def add(self, request: Request) -> Response:
        """Invite the node at an address into the cluster."""
        body = read_body(request, PeerRequest)
        with request.waiting_for_nodes():
            peer = await self._facade.peers.add(body.address)
        return json_response(request, peer, 201)

    @operation(Scope.PEERS_WRITE, PRETTY, body=PeerChange, is_body_optional=True, answer=PeerAnswer)
    async def rename(self, request: Request, peer_id: str) -> Response:
        """Set a peer's display name. A name set for a remote peer is visible only on this node."""
        peers = self._facade.peers
        answer = _found(peers.get(peer_id), peer_id)
        change = read_body(request, PeerChange, PeerChange())
        if change.name is not None:
            answer = _found(await peers.rename(peer_id, change.name), peer_id)
        return json_response(request, answer)

    @operation(Scope.PEERS_WRITE, PRETTY, answer=DeletedAnswer)
    async def delete(self, request: Request, peer_id: str) -> Response:
        """Revoke a peer throughout the cluster. It cannot rejoin until it is reinstated."""
        if not await self._facade.peers.delete(peer_id):
            raise _not_found(peer_id)
        return json_response(request, {"deleted": True})

    @operation(Scope.ADMIN, PRETTY, answer=DepartureAnswer)
    async def leave(self, request: Request) -> Response:
        """Leave the cluster but keep running. A join or POST /v1/peers brings the node back."""
        by = describe_caller(request)
        with request.waiting_for_nodes():
            await self._facade.cluster.leave(True, by)
        local = self._facade.members.local()
        answer: DepartureAnswer = {
            "peer_id": local.id,
            "version": local.incarnation,
            "is_active": False,
            "deactivated_at": format_moment(local.since, "seconds"),
        }
        return json_response(request, answer)


def _found(peer: PeerAnswer | None, peer_id: str) -> PeerAnswer:
    if peer is None:
        raise _not_found(peer_id)
    return peer


def _not_found(peer_id: str) -> Problem:
    if peer_id.endswith("/"):
        return Problem(404, "NOT_FOUND", "unknown path: remove the trailing slash after the ID")
    return Problem(404, "NOT_FOUND", "unknown peer ID: GET /v1/peers lists the peers")
