"""Serves the agent's HTTP listeners from an embedded node. Imported only if the program asks for them."""

from contextlib import ExitStack

import trio

from shoal.agent.http import start_http
from shoal.api.facade import Facade
from shoal.api.http.server.connection_limit import CONNECTIONS_MAX
from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError
from shoal.node.startup import StartFailed
from shoal.protocol.error import InvalidRequest


def check_settings(config: Config) -> None:
    """Raise `ConfigError` unless an embedded node can serve HTTP with these settings."""
    if not config.serves_http:
        raise ConfigError("serve_http needs an address: set http or consul_http")
    if config.http_server == "hypercorn":
        raise ConfigError(
            "http_server: an embedded node cannot use hypercorn, because that would patch your program's h11; "
            'use "h11", or run an agent'
        )


async def start(nursery: trio.Nursery, facade: Facade, config: Config, recorded: ExitStack) -> str:
    """Serve until the nursery is canceled. Return the URL of `http`, or of `consul_http` if that is the only one.

    This returns only once Quart has been imported, so the program can safely fork afterward.
    Local commands find the listener through the data directory until `recorded` is closed.
    """
    try:
        # An agent accepts more connections by raising the limit of open files, which here belongs to the program.
        listening = await start_http(nursery, facade, config, trio.Event(), CONNECTIONS_MAX, recorded)
    except InvalidRequest as error:
        raise StartFailed(str(error)) from None
    return listening.url
