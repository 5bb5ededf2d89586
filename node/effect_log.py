"""Log lines for the engine's diagnostic effects."""

import logging

from shoal.node.process.log import log_revocation, log_trace
from shoal.node.transport.driver import Driver
from shoal.protocol.swim.effects import DatagramsBlocked, DuplicateFound, RevocationMerged, Traced

_log = logging.getLogger("shoal.node")


def log_effects(driver: Driver) -> None:
    """Subscribe the log to a driver's effects."""
    membership = driver.engine.membership

    def on_traced(effect: Traced) -> None:
        member = None if effect.about is None else membership.get(effect.about)
        log_trace(effect, "" if member is None else membership.shown_name(member))

    def on_blocked(effect: DatagramsBlocked) -> None:
        if (member := membership.get(effect.id)) is not None:
            _log.warning(
                "%s responds only over TCP: allow UDP between %s and %s, the address that this node advertises",
                membership.shown_name(member),
                member.record.address,
                driver.engine.local.profile.address,
            )

    def on_duplicate(effect: DuplicateFound) -> None:
        _log.warning(
            "another process at %s has this node's identity: its data directory was copied or moved there; "
            "this node keeps running, and the other is rejected",
            effect.address,
        )

    driver.subscribe(on_traced, Traced)
    driver.subscribe(on_blocked, DatagramsBlocked)
    driver.subscribe(on_duplicate, DuplicateFound)
    driver.subscribe(lambda effect: log_revocation(effect.revocation), RevocationMerged)
