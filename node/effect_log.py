"""Log lines for the engine's diagnostic effects."""

import logging

from shoal.node.process.log import log_revocation, log_trace
from shoal.node.transport.driver import Driver
from shoal.protocol.address import Address
from shoal.protocol.path_condition import PathCondition
from shoal.protocol.swim.effects import DatagramsBlocked, DuplicateFound, PathChanged, RevocationMerged, Traced
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import STREAM_PACKETS

_log = logging.getLogger("shoal.node")


def log_effects(driver: Driver) -> None:
    """Subscribe the log to a driver's effects."""
    membership = driver.engine.membership

    def consequence(id: MemberId) -> str:
        if driver.engine.context.is_capable(id, STREAM_PACKETS):
            return "events, queries and messages use TCP until then"
        return "its version of Shoal cannot receive events, queries and messages over TCP, so they may be lost"

    def on_path_changed(effect: PathChanged) -> None:
        if (member := membership.get(effect.id)) is None:
            return
        name = membership.shown_name(member)
        if effect.condition is PathCondition.OK:
            _log.info("the UDP path to %s has recovered", name)
        else:
            _log.warning(
                "the path to %s drops large datagrams: check the MTU and allow UDP payloads of 1,400 bytes "
                "between %s and %s; %s",
                name,
                _describe_end(member.address),
                _describe_end(driver.engine.local.profile.address),
                consequence(effect.id),
            )

    def on_blocked(effect: DatagramsBlocked) -> None:
        if (member := membership.get(effect.id)) is None:
            return
        _log.warning(
            "%s responds only over TCP: allow UDP between %s and %s; %s",
            membership.shown_name(member),
            _describe_end(member.address),
            _describe_end(driver.engine.local.profile.address, ", the address that this node advertises"),
            consequence(effect.id),
        )

    def on_duplicate(effect: DuplicateFound) -> None:
        _log.warning(
            "another process at %s has this node's identity: its data directory was copied or moved there; "
            "this node keeps running, and the other is rejected",
            effect.address,
        )

    driver.subscribe(lambda effect: log_trace(effect, driver.names.find), Traced)
    driver.subscribe(on_blocked, DatagramsBlocked)
    driver.subscribe(on_path_changed, PathChanged)
    driver.subscribe(on_duplicate, DuplicateFound)
    driver.subscribe(lambda effect: log_revocation(effect.revocation, driver.names.find), RevocationMerged)


def _describe_end(address: Address, remark: str = "") -> str:
    """Return one end of a path as a firewall rule must name it. A dial-only member's address is on no such path."""
    return f"{address}{remark}" if address.is_dialable else "the dial-only member's router and gateways"
