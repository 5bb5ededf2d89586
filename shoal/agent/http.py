"""Starts the agent's HTTP listeners. Imported only if one is enabled, to keep other agents small."""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from importlib import import_module
from ipaddress import ip_address

import trio

from shoal.agent.offering import offer_metrics
from shoal.agent.reload import PrepareTls
from shoal.agent.tls import certificate_expiry, open_tls
from shoal.api.app import HttpSettings, as_quart_app, build_consul_pipeline, build_http_pipeline
from shoal.api.facade import Facade
from shoal.api.http.libraries import load_all_libraries
from shoal.api.http.pipeline import Pipeline, RequestCounter
from shoal.api.http.server import WAITING_CONNECTIONS_MAX, App, ListenConfig, ListenFailed, TlsSlot, serve
from shoal.node.config.config import Config
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest

_log = logging.getLogger("shoal.http")


@dataclass(frozen=True, slots=True)
class Listening:
    """The addresses that the listeners are bound to, and the hook that reloads their certificate."""

    http: Address | None
    consul_http: Address | None
    prepare_tls: PrepareTls


def load_libraries(config: Config) -> None:
    """Import what the listeners need from the start. Call this before the node runs, which it would stall."""
    if config.consul_http is not None:
        import_module("shoal.api.consul.routes")
    if config.consul_http is not None or config.http_server == "hypercorn":  # both need Quart for most requests
        load_all_libraries()


async def start_http(
    nursery: trio.Nursery,
    facade: Facade,
    config: Config,
    shutdown: trio.Event,
    connections_max: int = WAITING_CONNECTIONS_MAX,
) -> Listening:
    """Open the configured HTTP listeners.

    Raises:
        InvalidRequest: a port is in use, an address is exposed without protection, or the TLS files are unusable.
    """
    settings = HttpSettings(frozenset(config.http_allowed_hosts), config.acl, config.join_requires_token)
    counter = RequestCounter()
    try:
        context = open_tls(config)
        tls = None if context is None else TlsSlot(context)
        facade.certificate_expires_at = certificate_expiry(config)

        async def listen(address: Address | None, build: Callable[..., Pipeline]) -> Address | None:
            if address is None:
                return None
            pipeline, uses_hypercorn = build(facade, settings, counter), config.http_server == "hypercorn"
            app: App = as_quart_app(pipeline) if uses_hypercorn else pipeline  # Hypercorn sends lifespan events
            wanted = ListenConfig(
                address,
                tls,
                beyond_loopback=config.acl or config.http_allow_open,
                connections_max=connections_max,
                uses_hypercorn=uses_hypercorn,
            )
            bound: Address = await nursery.start(partial(serve, app, wanted, shutdown))
            if tls is None and config.acl and not ip_address(bound.host).is_loopback:
                _log.warning("HTTP listens on %s without TLS: tokens can be read on their way (http_tls_cert)", bound)
            return bound

        facade.http = await listen(config.http, build_http_pipeline)
        consul_http = await listen(config.consul_http, build_consul_pipeline)
    except ListenFailed as error:
        raise InvalidRequest(str(error)) from None

    await offer_metrics(facade, config, facade.http, consul_http)

    def prepare_tls(fresh: Config) -> Callable[[], None]:
        renewed, expires_at = open_tls(fresh), certificate_expiry(fresh)

        def apply() -> None:
            if tls is not None and renewed is not None:
                tls.context, facade.certificate_expires_at = renewed, expires_at

        return apply

    return Listening(facade.http, consul_http, prepare_tls)
