"""Starts the agent's HTTP listeners. Imported only if one is enabled, to keep other agents small.

Importing Quart takes about as long as the rest of a node's startup, so a listener starts in two steps. `open_listeners`
binds its port, which reports a bad setting before the node joins a cluster. `load_apps` then imports Quart in a worker
thread while the node gossips. A request that arrives in between waits.
"""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import partial
from importlib import import_module
from math import inf
from socket import SOCK_STREAM
from typing import Any

import trio

from shoal.agent.activation import NO_SOCKETS, Inherited
from shoal.agent.local_url import url_for_commands
from shoal.agent.offering import offer_metrics
from shoal.agent.reload import PrepareTls
from shoal.agent.tls import AutomaticTls, ConfiguredTls, open_tls
from shoal.api.facade import Facade
from shoal.api.http.auth import has_valid_token
from shoal.api.http.pipeline import RequestCounter, wait_unless_closing
from shoal.api.http.request import Request
from shoal.api.http.responses import Problem
from shoal.api.http.server import WAITING_CONNECTIONS_MAX, App, ListenConfig, check_exposure, serve
from shoal.node.config.config import DEFAULT_DOMAINS, Config
from shoal.node.config.seed_source import parse_source
from shoal.node.runtime.scheduler import Trigger, cancel_when, yield_if_busy
from shoal.protocol.address import Address, each_address, is_loopback, join_addresses, split_host_port
from shoal.protocol.error import InvalidRequest

JOIN_HEAD_START_S = 1.0
"""The longest that the import of Quart waits for the node's first sync."""

_log = logging.getLogger("shoal.http")


@dataclass(frozen=True, slots=True)
class Listening:
    """The addresses that the listeners are bound to, and the hook that reloads their certificate."""

    http: Address | None
    """As in `Config`, this is the first address, and `each_address` returns them all."""
    consul_http: Address | None
    prepare_tls: PrepareTls
    load_apps: Callable[[], Awaitable[None]]
    """Returns once requests are being served. Raises `InvalidRequest` if a library is missing."""
    requested: trio.Event
    """Set when a request is waiting for `load_apps`."""
    url: str
    """The URL of `http`, or of `consul_http` if that is the only listener."""

    async def load_apps_after(self, synced: Trigger) -> None:
        """Call `load_apps` once the node has synced, a request is waiting, or the join's head start is over.

        The importing thread can take the GIL for 5 ms at each of the node's system calls, and a join makes many.
        """
        with trio.move_on_after(JOIN_HEAD_START_S):
            async with cancel_when(self.requested.wait):
                await synced()
        await self.load_apps()


class _PendingApp:
    """An ASGI app that holds requests until the listener's app has been built."""

    def __init__(self, requested: trio.Event) -> None:
        self._requested = requested
        self._is_built = trio.Event()

    def resolve(self, app: App) -> None:
        self._app = app
        self._is_built.set()

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if not self._is_built.is_set():
            self._requested.set()
            if not await wait_unless_closing(self._is_built.wait, Request(scope).closing, inf):
                response = Problem(503, "NOT_READY", "the agent is shutting down").response(scope["path"])
                await send({"type": "http.response.start", "status": 503, "headers": response.header_list()})
                await send({"type": "http.response.body", "body": response.body})
                return
            await yield_if_busy()
        await self._app(scope, receive, send)


def prepare_server(config: Config) -> None:
    """Import what `open_listeners` needs, which would stall a running node, and check the TLS files.

    Raises:
        ConfigError: a TLS file cannot be used.
    """
    open_tls(config)
    if config.http_server == "hypercorn":
        import_module("shoal.api.http.server.hypercorn_connection")


async def _load_apps(facade: Facade, config: Config, http: _PendingApp, consul: _PendingApp) -> None:
    try:
        # Cancellation waits for the thread, so the process never exits or returns to its caller in mid-import.
        await trio.to_thread.run_sync(import_module, "shoal.api.app")
        if config.consul_http is not None:
            await trio.to_thread.run_sync(import_module, "shoal.api.consul.routes")
    except ImportError as error:
        raise InvalidRequest(f"cannot load the HTTP API: {error}") from None
    from shoal.api.app import HttpSettings, build_consul_app, build_http_app

    certified_domains = DEFAULT_DOMAINS if config.uses_automatic_tls else ()
    settings = HttpSettings(
        allowed_hosts=frozenset((*config.http_allowed_hosts, *_seed_hosts(config))),
        acl=config.acl,
        join_requires_token=config.join_requires_token,
        loopback_reads=config.loopback_reads,
        dns_domains=() if config.dns is None else (*config.dns_domains, *certified_domains),
    )
    counter = RequestCounter()
    for address, pending, build in (
        (config.http, http, build_http_app),
        (config.consul_http, consul, build_consul_app),
    ):
        if address is not None:
            await trio.lowlevel.checkpoint()
            pending.resolve(build(facade, settings, counter))


async def start_http(
    nursery: trio.Nursery,
    facade: Facade,
    config: Config,
    shutdown: trio.Event,
    connections_max: int = WAITING_CONNECTIONS_MAX,
) -> Listening:
    """Open the listeners and load their apps. Raises `InvalidRequest` if either step fails."""
    listening = await open_listeners(nursery, facade, config, shutdown, connections_max)
    await listening.load_apps()
    return listening


async def open_listeners(
    nursery: trio.Nursery,
    facade: Facade,
    config: Config,
    shutdown: trio.Event,
    connections_max: int = WAITING_CONNECTIONS_MAX,
    on_certificate: Callable[[str | None], None] = lambda _: None,
    inherited: Inherited = NO_SOCKETS,
) -> Listening:
    """Open the configured HTTP listeners. `on_certificate` receives their certificate, whenever it changes.

    Raises:
        InvalidRequest: a port is in use, an address is exposed without protection, or the TLS files are unusable.
    """
    requested = trio.Event()
    http_app = _PendingApp(requested)
    consul_app = _PendingApp(requested)
    listeners = (config.http, config.consul_http, config.rpc, config.dns)
    ports = [one.port for listener in listeners for one in each_address(listener) if one.port]
    beyond_loopback = config.acl or config.http_allow_open
    for address in (*config.addresses("http"), *config.addresses("consul_http")):
        check_exposure(address, beyond_loopback)  # an inherited endpoint can have several, and `serve` sees only one
    tls: AutomaticTls | ConfiguredTls
    if config.uses_automatic_tls:
        tls = AutomaticTls(facade.open_renewal(), config, on_certificate)
    else:
        tls = ConfiguredTls(facade, config, on_certificate)

    async def listen(listener: Address | None, app: App) -> Address | None:
        if listener is None:
            return None
        return join_addresses([await listen_at(address, app) for address in inherited.split(listener)])

    async def listen_at(address: Address, app: App) -> Address:
        wanted = ListenConfig(
            address,
            tls.slot,
            beyond_loopback=beyond_loopback,
            connections_max=connections_max,
            uses_hypercorn=config.http_server == "hypercorn",
            shares_port=ports.count(address.port) > 1,
            inherited=inherited.endpoints.get((address, SOCK_STREAM)),
            supervisor=facade.supervisor,
            memory=facade.client_memory,
            has_token=partial(has_valid_token, facade.tokens),
        )
        bound: Address = await nursery.start(partial(serve, app, wanted, shutdown))
        for one in each_address(bound):
            if not config.uses_tls and config.acl and not is_loopback(one.host):
                _log.warning(
                    "HTTP is listening on %s without TLS, so tokens are sent in cleartext: set http_tls_cert", one
                )
        return bound

    facade.http = await listen(config.http, http_app)
    consul_http = await listen(config.consul_http, consul_app)

    offered_host = await offer_metrics(facade, config, facade.http, consul_http)

    if isinstance(tls, AutomaticTls):
        addresses = (*each_address(facade.http), *each_address(consul_http))
        facade.supervisor.start(nursery, tls.run, addresses, offered_host, shutdown)

    load_apps = partial(_load_apps, facade, config, http_app, consul_app)
    url = _describe_url(config, facade.http or consul_http)
    return Listening(facade.http, consul_http, tls.prepare, load_apps, requested, url)


def _describe_url(config: Config, listener: Address | None) -> str:
    if config.loopback_plaintext and (local := url_for_commands(config, listener)):
        return local
    return f"{'https' if config.uses_tls else 'http'}://{listener}"


def _seed_hosts(config: Config) -> list[str]:
    """Return the hosts among the seeds. Prometheus discovers its targets through their names."""
    return [split_host_port(seed, default_port=0)[0] for seed in config.join if parse_source(seed) is None]
