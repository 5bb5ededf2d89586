"""Polls an agent until the cluster is ready for a program to start."""

import time
from collections.abc import Callable
from http import HTTPStatus
from typing import TypedDict

from shoal.client.error import ClientError, RefusedError, UnreachableError, WaitTimeoutError
from shoal.client.exchange import HttpClient, segment
from shoal.client.members import MEMBERS_PATH, read_members
from shoal.client.response import expect

POLL_S = 0.25
REQUEST_TIMEOUT_MIN_S = 1.0
"""Lets the last request finish, so that a timeout of 0 still checks once."""


class WaitResult(TypedDict):
    """The state that ended a wait."""

    members: int | None
    """The number of alive members, or None if the wait was not for members."""
    instances: int | None
    """The number of passing instances, or None if the wait was not for a service."""
    waited_s: float


class _NotReadyError(Exception):
    """A condition does not hold yet. The message says which."""


def wait_until_ready(
    connect: Callable[[], HttpClient], members: int | None, service: str | None, timeout_s: float
) -> WaitResult:
    """Implement `Client.wait`. Each attempt calls `connect`, because a starting agent may not have a token file yet."""
    started, was_rejected = time.monotonic(), False
    deadline = started + timeout_s
    while True:
        try:
            alive, passing = _check(connect, members, service, deadline)
        except (_NotReadyError, UnreachableError) as error:
            reason = str(error)
        except RefusedError as error:
            if error.status < HTTPStatus.INTERNAL_SERVER_ERROR and error.status != HTTPStatus.TOO_MANY_REQUESTS:
                if was_rejected:
                    raise
                was_rejected = True  # the token file may have appeared just after `connect` looked for it
            reason = str(error)
        else:
            return {"members": alive, "instances": passing, "waited_s": round(time.monotonic() - started, 3)}
        remaining_s = deadline - time.monotonic()
        if remaining_s <= 0:
            raise WaitTimeoutError(f"timed out after {timeout_s:g} s: {reason}")
        time.sleep(min(POLL_S, remaining_s))


def _check(
    connect: Callable[[], HttpClient], members: int | None, service: str | None, deadline: float
) -> tuple[int | None, int | None]:
    """Return the numbers of alive members and passing instances, or raise if they are not sufficient."""
    try:
        client = connect()
    except ClientError as error:
        raise _NotReadyError(error) from None
    timeout_s = max(REQUEST_TIMEOUT_MIN_S, min(client.timeout_s, deadline - time.monotonic()))
    alive = passing = None
    if members is None and service is None:
        client.call("GET", "/readyz", timeout_s=timeout_s)
    if members is not None:
        alive = len(read_members(client.call("GET", MEMBERS_PATH, {"status": "alive"}, timeout_s=timeout_s).json()))
        if alive < members:
            raise _NotReadyError(f"{alive} of {members} members {'is' if alive == 1 else 'are'} alive")
    if service is not None:
        found = client.call("GET", f"/v1/cluster/services/{segment(service)}", {"passing": "true"}, timeout_s=timeout_s)
        passing = len(expect(found.json(), list[object], "a list of instances", "instances"))
        if not passing:
            raise _NotReadyError(f"the service {service!r} has no passing instance")
    return alive, passing
