"""The agent's event handlers in a simulated process, with the agent's own sequence of start, reload and stop."""

from collections.abc import Sequence
from dataclasses import replace

import trio

from shoal.agent.handler_loader import Handlers
from shoal.embedding.trio_node import Node
from shoal.node.config.config import Config
from shoal.node.config.handler_spec import HandlerSpec


class ProcessHandlers:
    """The handlers of one process. Without any, it adds no task and no checkpoint."""

    def __init__(self, node: Node, nursery: trio.Nursery, specs: Sequence[HandlerSpec]) -> None:
        self._node = node
        self._handlers = Handlers(node.facade, nursery)
        self._has_handlers = bool(specs)
        self._has_stopped_scripts = False
        self._handlers.start(self._config_with(specs))
        self._handlers.is_listening.set()

    def _config_with(self, specs: Sequence[HandlerSpec]) -> Config:
        return replace(self._node.config, handlers=tuple(specs)) if specs else self._node.config

    def reload(self, specs: Sequence[HandlerSpec]) -> None:
        """Switch to other handlers, as on SIGHUP."""
        self._has_handlers |= bool(specs)
        self._handlers.prepare(self._config_with(specs))()

    async def stop_scripts(self) -> None:
        """Give the scripts their last seconds, unless they have had them."""
        if not self._has_stopped_scripts:
            self._has_stopped_scripts = True
            await self._handlers.stop_scripts()

    async def close(self) -> None:
        """Stop the scripts and the webhooks. Canceling the nursery then saves their queues."""
        if self._has_handlers:
            await self.stop_scripts()
            await self._handlers.close()
