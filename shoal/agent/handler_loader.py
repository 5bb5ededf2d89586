"""Attaches event handlers to the agent. Their code is imported only once the configuration has one."""

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING

import trio

from shoal.api.facade import Facade
from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError
from shoal.protocol.error import InvalidRequest

if TYPE_CHECKING:
    from shoal.agent.handlers.dispatch import Dispatcher

_log = logging.getLogger("shoal.handler")


def check_handlers(config: Config) -> None:
    """Raise ConfigError if a configured handler cannot run."""
    if config.has_handlers:
        from shoal.agent.handlers import dispatch

        try:
            dispatch.check_handlers(config)
        except InvalidRequest as error:
            raise ConfigError(str(error)) from None


class Handlers:
    """Creates the dispatcher at startup, or at the reload that adds the first handler."""

    def __init__(self, facade: Facade, nursery: trio.Nursery) -> None:
        self._facade = facade
        self._nursery = nursery
        self.is_listening = trio.Event()
        """Set once the agent's listeners are up."""
        self._dispatcher: Dispatcher | None = None

    def start(self, config: Config) -> None:
        """Start the configured handlers. Raises InvalidRequest if one cannot run."""
        for line in self.prepare(config, from_start=True)():
            _log.info("%s", line)

    def prepare(self, config: Config, *, from_start: bool = False) -> Callable[[], list[str]]:
        """Check the handlers or raise InvalidRequest. Return a function that switches to them and lists the changes."""
        if self._dispatcher is None and not config.has_handlers:
            return list
        from shoal.agent.handlers import dispatch

        specs = dispatch.check_handlers(config)

        def apply() -> list[str]:
            if self._dispatcher is None:
                self._dispatcher = dispatch.Dispatcher(
                    self._facade, self._nursery, self.is_listening, from_start=from_start
                )
            return self._dispatcher.configure(specs)

        return apply

    async def drain(self) -> None:
        """Give the handlers a few seconds to finish before the agent exits."""
        if self._dispatcher is not None:
            await self._dispatcher.drain()

    async def stop_scripts(self) -> None:
        """Drain the scripts' queues, and then start no more scripts."""
        await self.drain()
        if self._dispatcher is not None:
            await self._dispatcher.finish_scripts()

    async def close(self) -> None:
        """Queue the last user events and stop the webhooks. Canceling the nursery then saves the queues."""
        await self._facade.messaging.events.close()
        if self._dispatcher is not None:
            await self._dispatcher.finish_webhooks()
