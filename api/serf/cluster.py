"""The commands that read or change the member list and this node. Each returns the body of its response, if any."""

from collections.abc import Callable
from ipaddress import ip_address
from typing import Final

import trio

from shoal.api.facade import Coordinate, Facade
from shoal.api.facade.members import MemberView
from shoal.api.facade.messaging import compile_pattern
from shoal.api.facade.serf_events import handler_specs, serf_tags
from shoal.api.metrics.runtime import runtime_group, serf_group
from shoal.api.serf.framing import Fields, Record
from shoal.node.runtime.regexp import SlowRegexp, TimeSpent
from shoal.node.runtime.scheduler import Steps, run_job
from shoal.protocol.error import InvalidRequest
from shoal.protocol.escape import truncate
from shoal.protocol.status import Status

JOIN_TIMEOUT_S: Final = 8.0
FIRE_WAIT_S: Final = 8.0
"""How long an event waits under backpressure. Both limits are below the 10 s after which Serf's Go client gives up."""
JOIN_ADDRESSES_MAX: Final = 16_384
"""More than the largest cluster has members. A request could hold 131,072."""
JOIN_ERRORS_MAX: Final = 32
JOIN_ERROR_LENGTH_MAX: Final = 1_024
"""How many reasons a failed join lists, and the characters of each."""
SERF_VERSIONS: Final = {
    "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 5,
}  # fmt: skip
"""The protocol versions that a Serf agent reports. Shoal's own versions would mean something else to a client."""


class Rejected(Exception):
    """A command failed. The message becomes the `Error` of the response, which also gets `body` if there is one."""

    def __init__(self, message: str, body: Record | None = None, *, closes: bool = False) -> None:
        super().__init__(message)
        self.body = body
        self.closes = closes
        """Whether the connection is closed after the response."""


def member_record(member: MemberView, status: str) -> Record:
    """Serialize a member."""
    return {
        "Name": member.name,
        "Addr": ip_address(member.address.host).packed,
        "Port": member.address.port,
        "Tags": serf_tags(member),
        "Status": status,
        **SERF_VERSIONS,
    }


async def members(facade: Facade, request: Fields) -> Record:
    """List the members that match `Name`, `Status` and `Tags`. Without a body, list all of them."""
    name = request.text("Name")
    status = request.text("Status")
    tags = request.text_map("Tags")
    spent = TimeSpent()

    def anchored(what: str, pattern: str) -> Callable[[str], bool]:
        try:
            return compile_pattern(what, f"^{pattern}$", spent)  # like Serf, without grouping alternatives
        except InvalidRequest as error:
            raise Rejected(str(error), closes=True) from None

    has_name = anchored("name", name) if name else None
    has_status = anchored("status", status) if status else None
    has_tags = {key: anchored("tag", pattern) for key, pattern in tags.items()}

    def is_wanted(member: MemberView, shown_status: str) -> bool:
        if has_name is not None and not has_name(member.name):
            return False
        if has_status is not None and not has_status(shown_status):
            return False
        # A missing tag is matched as an empty one.
        return all(matches(member.all_tags.get(key, "")) for key, matches in has_tags.items())

    def select(_: None) -> Steps[list[Record]]:
        selected = []
        for member in facade.members.all():
            is_leaving = member.is_local and facade.is_leaving and member.serf_status is not Status.LEFT
            shown = "leaving" if is_leaving else member.serf_status.value
            if is_wanted(member, shown):
                selected.append(member_record(member, shown))
            yield
        return selected

    try:
        return {"Members": await run_job(select, None)}
    except SlowRegexp:
        raise Rejected("the filters take too long to evaluate: use simpler patterns") from None


async def join(facade: Facade, request: Fields) -> Record:
    """Join through the addresses in `Existing`. It is an error only if none of them responds."""
    seeds = request.texts("Existing")
    if len(seeds) > JOIN_ADDRESSES_MAX:
        raise Rejected(f"too many addresses: {len(seeds)} (the limit is {JOIN_ADDRESSES_MAX})")
    addresses = [seed.rpartition("/")[2] for seed in seeds]  # Serf allows NAME/ADDRESS
    report = await facade.cluster.join(addresses, JOIN_TIMEOUT_S)
    if report.errors and not report.answered:
        reasons = [truncate(reason, JOIN_ERROR_LENGTH_MAX) for reason in report.errors[:JOIN_ERRORS_MAX]]
        if omitted_count := len(report.errors) - len(reasons):
            reasons.append(f"and {omitted_count} more")
        raise Rejected("; ".join(reasons))
    return {"Num": report.answered}


async def leave(facade: Facade, _request: Fields) -> None:
    """Leave the cluster and stop the agent, even if the client disconnects in the meantime."""
    with trio.CancelScope(shield=True):
        await facade.cluster.leave(stay=False, by="requested by an RPC client")


async def force_leave(facade: Facade, request: Fields) -> None:
    """Mark a failed member as left, or remove it. An unknown name is not an error."""
    with trio.CancelScope(shield=True):
        await facade.cluster.force_leave(request.text("Node"), request.flag("Prune"))


async def tags(facade: Facade, request: Fields) -> None:
    """Delete `DeleteTags`, then set `Tags`."""
    changed = request.text_map("Tags")
    with trio.CancelScope(shield=True):
        await facade.cluster.set_tags(changed, [key for key in request.texts("DeleteTags") if key not in changed])


async def event(facade: Facade, request: Fields) -> None:
    """Fire a user event."""
    name = request.text("Name")
    payload = request.data("Payload")
    coalesce = request.flag("Coalesce")
    await facade.messaging.fire(name, payload, coalesce=coalesce, wait_s=FIRE_WAIT_S)


async def stats(facade: Facade, _request: Fields) -> Record:
    """Return Serf's groups of statistics. Every value is a string."""
    local = facade.members.local()
    runtime = runtime_group()
    event_time, query_time = facade.messaging.lamport_times()
    clocks = {"event_time": str(event_time), "query_time": str(query_time)}
    return {
        "agent": {"name": local.name},
        "runtime": {"os": runtime.pop("kernel.name"), **runtime},
        "serf": {**serf_group(facade), **clocks, "coordinate_resets": "0"},
        "tags": serf_tags(local),
        "event_handlers": {
            f"{item.kind}:{item.name}": spec.target
            for spec in handler_specs(facade.config)
            for item in spec.selector.items
        },
    }


NO_COORDINATE: Final[Record] = {"Coord": {"Vec": None, "Error": 0.0, "Adjustment": 0.0, "Height": 0.0}, "Ok": False}


async def get_coordinate(facade: Facade, request: Fields) -> Record:
    """Return a member's network coordinate. A member that has published none is at the origin."""
    member = facade.members.named(request.text("Node"))
    if member is None or not facade.config.coordinates:
        return NO_COORDINATE
    found = member.coordinate or Coordinate()
    fields = {"Vec": found.vec, "Error": found.error, "Adjustment": found.adjustment, "Height": found.height}
    return {"Coord": fields, "Ok": True}
