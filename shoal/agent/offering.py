"""Registers the agent as a service, so that Prometheus can discover every node's metrics from one address."""

import logging
from ipaddress import ip_address
from typing import Final

from shoal.api.facade import Facade
from shoal.node.config.config import Config
from shoal.node.runtime.endpoint import covers
from shoal.node.storage.error import StoreError
from shoal.protocol.address import Address, each_address, is_loopback
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest

_PATH: Final = ("metrics_path", "/metrics")
_OWN_META: Final = ((_PATH,), (_PATH, ("scheme", "http")), (_PATH, ("scheme", "https")))
"""Tells the agent's registration, which may be stored without a scheme, from a user's with the same ID."""

_log = logging.getLogger("shoal.service")


async def offer_metrics(facade: Facade, config: Config, http: Address | None, consul_http: Address | None) -> str:
    """Register the service `shoal` with a listener's port, dialect and scheme, or remove it if `offer_metrics` is off.

    A loopback listener is offered only in a cluster that gossips on loopback, and one without TLS only in a
    cluster without a CA. A failure is logged and does not stop the agent.

    Returns:
        The IP address that was offered. Empty if there is none, or the listener is a wildcard.
    """
    held = facade.services.service(METRICS_ID)
    wanted = None
    if config.offer_metrics and config.dial_only:  # not a warning, because the setting comes with a join token
        _log.info("this node does not offer its metrics, because Prometheus cannot connect to a dial-only host")
    elif config.offer_metrics and not config.uses_tls and facade.keys.cluster_has_ca:
        _log.warning(
            "offer_metrics has no effect, because the cluster has a CA and Prometheus would send its token to this "
            "node in cleartext: set http_tls_ca to the cluster's ca.pem"
        )
    elif config.offer_metrics:
        scheme = "https" if config.uses_tls else "http"
        wanted = _offer(facade.members.local().address.host, scheme, {"nomad": http, "consul": consul_http})
    try:
        if wanted is None:
            if held is not None and held.meta in _OWN_META:
                await facade.services.deregister_service(METRICS_ID)
        elif wanted != held:
            await facade.services.register_service(wanted)
    except StoreError as error:
        _log.warning("%s", error)
    except InvalidRequest as error:
        _log.warning("cannot register the metrics service: %s", error)
    return "" if wanted is None else wanted.address


def _offer(member_host: str, scheme: str, listeners: dict[str, Address | None]) -> Service | None:
    """Return the service for the first listener that the other members' hosts can reach, given each by its dialect.

    A wildcard listener is advertised at the member's address. If a listener has several addresses, those that do not
    include the member's are the last resort, because they may belong to a bridge that only this host can reach.
    """
    preferred: list[tuple[str, Address]] = []
    last_resort: list[tuple[str, Address]] = []
    for dialect, addresses in zip(listeners, map(each_address, listeners.values()), strict=True):
        for one in addresses:
            is_preferred = len(addresses) == 1 or covers(one.host, member_host)
            (preferred if is_preferred else last_resort).append((dialect, one))
    for dialect, listener in preferred + last_resort:
        if is_loopback(member_host) or not is_loopback(listener.host):
            address = "" if ip_address(listener.host).is_unspecified else listener.host
            return Service(METRICS_ID, AGENT_SERVICE, (dialect,), address, listener.port, (_PATH, ("scheme", scheme)))
    _log.warning(
        "offer_metrics has no effect, because HTTP listens only on loopback: to let Prometheus discover this node, "
        "set http to an address that other hosts can reach, with acl and a TLS certificate"
    )
    return None
