"""Attaches event handlers to the agent. Their imports are lazy, because an embedded node never runs any."""

import logging
from collections.abc import Callable

import trio

from shoal.api.facade import Facade
from shoal.node.config.config import Config
lazy from shoal.agent.handlers.dispatch import Dispatcher
lazy from shoal.agent.handlers.webhook import check_webhook
lazy from shoal.node.config.handlers import HandlerSpec, handler_specs

_log = logging.getLogger("shoal.handler")


def check_handlers(config: Config) -> tuple[HandlerSpec, ...]:
    """Return the configured handlers. Raises ConfigError if one of them cannot run."""
    if not config.has_handlers:
        return ()
    specs = handler_specs(config)
    for spec in specs:
        if spec.url:
            check_webhook(spec)
    return specs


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
        specs = check_handlers(config)

        def apply() -> list[str]:
            if self._dispatcher is None:
                self._dispatcher = Dispatcher(self._facade, self._nursery, self.is_listening, from_start=from_start)
            return self._dispatcher.configure(specs)

        return apply

    async def stop_scripts(self) -> None:
        """Drain the scripts' queues, and then start no more scripts."""
        if self._dispatcher is not None:
            await self._dispatcher.drain()
            await self._dispatcher.finish_scripts()

    async def close(self) -> None:
        """Queue the last user events and stop the webhooks. Canceling the nursery then saves the queues."""
        await self._facade.messaging.events.close()
        if self._dispatcher is not None:
            await self._dispatcher.finish_webhooks()
