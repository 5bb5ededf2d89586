"""A data directory with services, and nodes that run in it one after the other."""

from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import msgspec
import trio

from shoal.node.config.config import Config, Definitions
from shoal.node.runtime.host import new_rng, wall_time
from shoal.node.runtime.supervisor import Supervisor
from shoal.node.services.checks.result import CheckResult
from shoal.node.services.hooks import DETACHED
from shoal.node.services.registry import ServiceRegistry
from shoal.node.services.restore import restore_services
from shoal.node.storage.error import StoreError
from shoal.node.storage.services import ServiceStore
from shoal.node.storage.store import Store
from shoal.protocol.catalog.check import Check, CheckStatus, check_key
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service

WEB = Service("web1", "web", ("a",), "10.0.0.1", 80, tagged_addresses=(("lan", "10.1.0.1", 81),))


async def open_services(config, store, rng=None, unix_time=wall_time, hooks=DETACHED):
    """Return a restored registry that belongs to no node, and so publishes nothing."""
    registry = ServiceRegistry(ServiceStore(store), config, hooks, rng or new_rng(), Supervisor(), unix_time)
    await restore_services(registry, config, unix_time)
    return registry


def ttl(id: str = "", ttl_s: float = 10.0, **fields: Any) -> CheckDefinition:
    """Return a TTL check."""
    return CheckDefinition(id=id, name=id, ttl_s=ttl_s, **fields)


def tcp(id: str = "", **fields: Any) -> CheckDefinition:
    """Return a check that the node runs."""
    given: dict[str, Any] = {"tcp": "10.0.0.1:80", "interval_s": 10.0, **fields}
    return CheckDefinition(id=id, name=id, **given)


class ServiceFixture:
    """A data directory whose node is killed and started again; checks are not really run.

    `outcomes` has the result of each check, `published` what the other members hold, `news` each publication in order.
    """

    def __init__(self, directory: Path, nursery: trio.Nursery, monkeypatch: Any) -> None:
        self.directory = directory
        self.store: Store | None = None
        self.outcomes: dict[str, CheckResult] = {}
        self.runs: list[str] = []
        self.published: dict[bytes, bytes] = {}
        self.news: list[tuple[bytes, bytes | None]] = []
        self.scripts_enabled = False
        self.local_scripts_enabled = False
        self.check_update_interval = Config(data_dir=directory).check_update_interval
        self.definitions = Definitions()
        self._nursery = nursery
        self._scope = trio.CancelScope()
        self._began = trio.current_time()
        monkeypatch.setattr("shoal.node.storage.database.run_in_thread", _run_at_once)

    def unix_time(self) -> float:
        """Return the time, which follows Trio's clock, also while no node runs."""
        return 1_700_000_000.0 + trio.current_time() - self._began

    async def start(self) -> ServiceRegistry:
        """Start a node as after a kill -9: the former one writes nothing more."""
        self.stop()
        self.store = Store.open(self.directory)
        config = Config(
            data_dir=self.directory,
            enable_script_checks=self.scripts_enabled,
            enable_local_script_checks=self.local_scripts_enabled,
            definitions=self.definitions,
            check_update_interval=self.check_update_interval,
        )
        hooks = msgspec.structs.replace(DETACHED, perform=self._perform)
        registry = await open_services(config, self.store, Random(1), self.unix_time, hooks)
        registry._publisher.publish = self.publish
        self.published.clear()
        registry.publish_all()
        self._scope = trio.CancelScope()
        self._nursery.start_soon(self._run, registry, self._scope)
        return registry

    async def _run(self, registry: ServiceRegistry, scope: trio.CancelScope) -> None:
        with scope:
            await registry.run()

    def stop(self) -> None:
        """Stop without writing anything more."""
        self._scope.cancel()
        if self.store is not None:
            self.store.close()

    async def end(self) -> None:
        """Stop as a node does."""
        self._scope.cancel()
        await trio.testing.wait_all_tasks_blocked()
        self.stop()

    async def _perform(self, definition: CheckDefinition) -> CheckResult:
        await trio.lowlevel.checkpoint()
        self.runs.append(definition.id)
        return self.outcomes.get(definition.id, CheckResult(CheckStatus.PASSING, "fine"))

    def publish(self, key: bytes, value: bytes | None, metadata: bytes = b"") -> None:
        """Note what the node publishes."""
        self.news.append((key, value))
        if value is None:
            del self.published[key]
        else:
            self.published[key] = value

    def published_check(self, id: str) -> Check:
        """Return a check as the other members hold it."""
        return Check.decode(id, self.published[check_key(id)])


async def _run_at_once(work, *arguments, limiter=None):
    """Write in this thread: a mock clock would advance while another one writes."""
    await trio.lowlevel.checkpoint()
    return work(*arguments)


def refusing(reason: str) -> Callable[..., None]:
    """Return a `_commit` that fails as with a full disk."""

    def commit(store: Store, batch: Any) -> None:
        raise StoreError(reason)

    return commit
