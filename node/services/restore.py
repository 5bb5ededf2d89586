"""The services and checks of an earlier run, restored at the start, and brought up to date with the configuration.

Checks start critical, as their state is unknown, or as a file of the configuration says. Only the last report of a TTL
check's owner still counts if it has not expired; its time restarts. What cannot be restored is dropped with a line in
the log: one damaged or outdated definition must not keep a node from starting.
"""

import logging
import os
import time
from collections.abc import Callable
from dataclasses import replace
from random import Random
from typing import TypeVar

from shoal.node.config.config import Config
from shoal.node.config.load import log_warnings
from shoal.node.services.registry import ServiceRegistry
from shoal.node.storage.services import CONFIGURED, NODE, Edit, ServiceStore, StoredServices, StoredState
from shoal.node.storage.store import Store
from shoal.protocol.catalog.check import CheckKind, CheckStatus, maintenance_check
from shoal.protocol.catalog.definition import CheckDefinition, check_definition
from shoal.protocol.catalog.service import Service, name_service
from shoal.protocol.error import InvalidRequest

Filed = TypeVar("Filed", Service, CheckDefinition)

_log = logging.getLogger("shoal.service")


async def open_services(
    config: Config, store: Store, rng: Random | None = None, unix_time: Callable[[], float] = time.time
) -> ServiceRegistry:
    """Return the registry of a node's services: those on the disk, and those of the configuration's files.

    Its `run` is not started yet.

    Raises:
        InvalidRequest: what the files define does not fit beside the others.
        StoreError: the database cannot be read or written.
    """
    services = ServiceStore(store)
    chance = rng if rng is not None else Random(int.from_bytes(os.urandom(16), "big"))
    registry = ServiceRegistry(services, chance, scripts_enabled=config.enable_script_checks, unix_time=unix_time)
    found = services.load()
    dropped = _restore(registry, found, unix_time())
    if dropped:
        await services.save(dropped)
    log_warnings(config.definitions)
    for change in await registry.configure(config.definitions):
        _log.info("%s", change)
    return registry


def _restore(registry: ServiceRegistry, found: StoredServices, now: float) -> Edit:
    """Restore what is valid; return what is to be dropped."""
    dropped = found.broken
    for what, ids in (("service", dropped.services), ("check", dropped.checks), ("state", dropped.states)):
        for id in ids:
            _warn(what, id, "its row cannot be read")
    registry.hold_token_ids(found.token_ids)
    for id, service in found.services.items():
        try:
            registry.hold_service(_filed(id, name_service(service)))
        except InvalidRequest as error:
            _warn("service", id, error)
            dropped.services[id] = None
    for id, definition in found.checks.items():
        try:
            is_configured = found.token_ids.get(("checks", id)) == CONFIGURED
            status = definition.status if is_configured and definition.status else CheckStatus.CRITICAL
            _restore_check(registry, _filed(id, check_definition(definition)), status, found.states.get(id), now)
        except InvalidRequest as error:
            _warn("check", id, error)
            dropped.checks[id] = None
    for id, state in found.states.items():
        if id not in found.checks or state.expires_at <= now:
            dropped.states[id] = None
    for id, reason in found.maintenance.items():
        try:
            _check_service(registry, id)
            registry.hold_check(maintenance_check(None if id == NODE else id, reason), None)
        except InvalidRequest as error:
            _warn("maintenance", id, error)
            dropped.maintenance[id] = None
    return dropped


def _restore_check(
    registry: ServiceRegistry, definition: CheckDefinition, status: CheckStatus, state: StoredState | None, now: float
) -> None:
    _check_service(registry, definition.service_id)
    registry.check_scripts([definition])
    check = replace(definition.begin(), status=status)
    if state is not None and state.expires_at > now and definition.kind is CheckKind.TTL:
        check = replace(check, status=state.status, output=state.output)
    registry.hold_check(check, definition, check.output)


def _check_service(registry: ServiceRegistry, id: str) -> None:
    if id and id not in registry.services():
        raise InvalidRequest("its service is not there")


def _filed(id: str, found: Filed) -> Filed:
    if found.id != id:
        raise InvalidRequest("it is filed under another id")
    return found


def _warn(what: str, id: str, reason: object) -> None:
    _log.warning("%s %s cannot be restored, and is dropped: %s", what, ascii(id), reason)
