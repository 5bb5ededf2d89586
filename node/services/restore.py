"""Restores the registry from disk at startup, and then applies the configuration.

Checks start as critical, or with the status that a configuration file gives them. A TTL check keeps its last report if
that has not expired, and its TTL restarts. Anything invalid is logged and dropped, so that one damaged definition
cannot keep the node from starting.
"""

import logging
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from random import Random
from typing import Any, TypeVar

from shoal.node.config.config import Config
from shoal.node.config.load import log_warnings
from shoal.node.services.registry import ServiceRegistry
from shoal.node.storage.services import CONFIGURED, NODE, Edit, ServiceStore, StoredServices, StoredState
from shoal.node.storage.store import Store
from shoal.protocol.catalog.check import CheckKind, CheckStatus, maintenance_check
from shoal.protocol.catalog.definition import CheckDefinition, check_definition
from shoal.protocol.catalog.service import Service, name_service
from shoal.protocol.error import InvalidRequest

Stored = TypeVar("Stored", Service, CheckDefinition)

_log = logging.getLogger("shoal.service")


async def open_services(
    config: Config, store: Store, rng: Random | None = None, unix_time: Callable[[], float] = time.time
) -> ServiceRegistry:
    """Return a registry with the stored and the configured services. The caller starts its `run`.

    Raises:
        InvalidRequest: the configured definitions exceed the quota.
        StoreError: the database cannot be read or written.
    """
    services = ServiceStore(store)
    rng = rng or Random()
    registry = ServiceRegistry(services, rng, scripts_enabled=config.enable_script_checks, unix_time=unix_time)
    found = services.load()
    dropped = _restore(registry, found, unix_time())
    if dropped:
        await services.save(dropped)
    log_warnings(config.definitions)
    for change in await registry.configure(config.definitions):
        _log.info("%s", change)
    return registry


def _restore(registry: ServiceRegistry, found: StoredServices, now: float) -> Edit:
    """Restore everything that is valid, and return an edit that deletes the rest."""
    dropped = found.broken
    for what, ids in (("service", dropped.services), ("check", dropped.checks), ("state", dropped.states)):
        for id in ids:
            _warn(what, id, "its row cannot be read")
    registry.add_token_ids(found.token_ids)
    for id, service in found.services.items():
        with _dropping("service", id, dropped.services):
            registry.add_service(_stored_under(id, name_service(service)))
    for id, definition in found.checks.items():
        is_configured = found.token_ids.get(("checks", id)) == CONFIGURED
        status = definition.status if is_configured and definition.status else CheckStatus.CRITICAL
        with _dropping("check", id, dropped.checks):
            _restore_check(registry, _stored_under(id, check_definition(definition)), status, found.states.get(id), now)
    for id, state in found.states.items():
        if id not in found.checks or state.expires_at <= now:
            dropped.states[id] = None
    for id, reason in found.maintenance.items():
        with _dropping("maintenance", id, dropped.maintenance):
            _check_service(registry, id)
            registry.add_check(maintenance_check(None if id == NODE else id, reason), None)
    return dropped


@contextmanager
def _dropping(what: str, id: str, table: dict[str, Any]) -> Iterator[None]:
    """Log a row that turns out to be invalid, and mark it for deletion."""
    try:
        yield
    except InvalidRequest as error:
        _warn(what, id, error)
        table[id] = None


def _restore_check(
    registry: ServiceRegistry, definition: CheckDefinition, status: CheckStatus, state: StoredState | None, now: float
) -> None:
    _check_service(registry, definition.service_id)
    registry.check_scripts([definition])
    check = replace(definition.begin(), status=status)
    if state is not None and state.expires_at > now and definition.kind is CheckKind.TTL:
        check = replace(check, status=state.status, output=state.output)
    registry.add_check(check, definition, check.output)


def _check_service(registry: ServiceRegistry, id: str) -> None:
    if id and registry.service(id) is None:
        raise InvalidRequest("its service does not exist")


def _stored_under(id: str, found: Stored) -> Stored:
    if found.id != id:
        raise InvalidRequest("it is stored under a different ID")
    return found


def _warn(what: str, id: str, reason: object) -> None:
    _log.warning("%s %s could not be restored and was dropped: %s", what, ascii(id), reason)
