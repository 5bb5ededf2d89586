"""The HTTP status and error code for each error of the facade."""

from http import HTTPStatus
from math import ceil
from typing import Final

from shoal.api.facade import errors
from shoal.api.http.responses import Problem, is_native
from shoal.protocol.refusal import Refusal

NO_LEADER: Final = "No cluster leader"
"""The error of Consul and Nomad for a request that they cannot serve yet. Their clients retry it."""

STATUSES: Final[dict[type[Exception], tuple[HTTPStatus, str]]] = {
    errors.InvalidRequest: (HTTPStatus.BAD_REQUEST, "INVALID_REQUEST"),
    errors.AlreadyMember: (HTTPStatus.CONFLICT, "ALREADY_EXISTS"),
    errors.LastAdminToken: (HTTPStatus.CONFLICT, "LAST_ADMIN_TOKEN"),
    errors.NotActive: (HTTPStatus.CONFLICT, "NOT_ACTIVE"),
    errors.RotationIncomplete: (HTTPStatus.CONFLICT, "ROTATION_INCOMPLETE"),
    errors.CannotDeleteLocal: (HTTPStatus.UNPROCESSABLE_ENTITY, "CANNOT_DELETE_LOCAL"),
    errors.InvitationFailed: (HTTPStatus.UNPROCESSABLE_ENTITY, "HANDSHAKE_FAILED"),
    errors.OperatorKeyRequired: (HTTPStatus.UNPROCESSABLE_ENTITY, "OPERATOR_KEY_REQUIRED"),
    errors.UnknownMember: (HTTPStatus.NOT_FOUND, "NOT_FOUND"),
    errors.QueryClosed: (HTTPStatus.NOT_FOUND, "NOT_FOUND"),
    errors.UnsupportedMember: (HTTPStatus.UNPROCESSABLE_ENTITY, "UNSUPPORTED_MEMBER"),
    errors.Backpressure: (HTTPStatus.TOO_MANY_REQUESTS, "BACKPRESSURE"),
    errors.TooManyQueries: (HTTPStatus.TOO_MANY_REQUESTS, "TOO_MANY_QUERIES"),
    errors.SendFailed: (HTTPStatus.GATEWAY_TIMEOUT, "NOT_ACKNOWLEDGED"),
    errors.StoreError: (HTTPStatus.INTERNAL_SERVER_ERROR, "NOT_STORED"),
    errors.NotKept: (HTTPStatus.INSUFFICIENT_STORAGE, "NOT_KEPT"),
}

_REFUSAL_CODES: Final[dict[Refusal | None, str]] = {
    Refusal.LICENSE_MISMATCH: "LICENSE_MISMATCH",
    Refusal.LICENSE_EXPIRED: "LICENSE_EXPIRED",
    Refusal.NODE_LIMIT: "NODE_LIMIT_EXCEEDED",
    Refusal.NAME_IN_USE: "NAME_IN_USE",
    Refusal.ID_IN_USE: "ID_IN_USE",
}
"""Failed invitations that have their own code, because a client can act on them."""


def as_problem(error: BaseException, path: str = "") -> Problem | None:
    """Return the HTTP error for an exception, or None if the exception is unexpected. `path` tells the dialect."""
    if isinstance(error, Problem):
        return error
    if isinstance(error, errors.CatalogUnavailable):
        if is_native(path):
            return Problem(503, "CATALOG_UNAVAILABLE", str(error), {"Retry-After": "1"})
        return Problem(500, "CATALOG_UNAVAILABLE", f"{NO_LEADER}: {error}")
    kind = next((kind for kind in type(error).__mro__ if kind in STATUSES), None)
    if kind is None:
        return None
    status, code = STATUSES[kind]
    if isinstance(error, errors.InvitationFailed):
        code = _REFUSAL_CODES.get(error.refusal, code)
    if isinstance(error, errors.Backpressure):
        return Problem(status, code, str(error), {"Retry-After": str(max(1, ceil(error.retry_after_s)))})
    hint = ": use DELETE /v1/peers/self" if isinstance(error, errors.CannotDeleteLocal) else ""
    return Problem(status, code, f"{error}{hint}")
