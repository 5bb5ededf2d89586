"""Registers the agent as a service, so that Prometheus can discover every node's metrics from one address."""

import logging
from ipaddress import ip_address
from typing import Final

from shoal.api.facade import Facade
from shoal.node.config.config import Config
from shoal.node.storage.error import StoreError
from shoal.protocol.address import Address
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest

_META: Final = (("metrics_path", "/metrics"),)

_log = logging.getLogger("shoal.service")


async def offer_metrics(facade: Facade, config: Config, http: Address | None, consul_http: Address | None) -> None:
    """Register the service `shoal` with a listener's port and dialect, or remove it if `offer_metrics` is off.

    A failure is logged and does not stop the agent.
    """
    held, wanted = facade.services.service(METRICS_ID), None
    if config.offer_metrics:
        wanted = _offer(http, "nomad") or _offer(consul_http, "consul")
    try:
        if wanted is None:
            if held is not None and held.meta == _META:
                await facade.services.deregister_service(METRICS_ID)
        elif wanted != held:
            await facade.services.register_service(wanted)
    except (InvalidRequest, StoreError) as error:
        _log.warning("cannot register the metrics service: %s", error)


def _offer(listener: Address | None, dialect: str) -> Service | None:
    """Return the service for a listener, if any. A wildcard listener is advertised at the member's address."""
    if listener is None:
        return None
    address = "" if ip_address(listener.host).is_unspecified else listener.host
    return Service(METRICS_ID, AGENT_SERVICE, (dialect,), address, listener.port, _META)
