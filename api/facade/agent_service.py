"""Reserves the agent's own service, because Prometheus sends its token to whatever address is registered there.

The service's checks are reserved too, since a critical one can deregister it. So is its name, by which other kinds of
discovery select it. The agent itself, its configuration files and an embedding program are not restricted.

Scripts deregister, drain or register again everything that an agent lists, and stop at the first error. Without an
admin token, such a change therefore succeeds but has no effect. Only a change that would create, rename or move the
service, or that also concerns something else, is rejected.
"""

import logging
from collections.abc import Mapping
from typing import Final

from shoal.node.journal.actions import current_requester
from shoal.node.services.registry import ServiceRegistry
from shoal.node.storage.services import Edit
from shoal.protocol.bounded import put_bounded
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service

DISMISSALS_MAX: Final = 256
"""Tokens whose deregistration of the agent's service is remembered: far more than the scripts on one host."""

_log = logging.getLogger("shoal.service")


def authorize_service(id: str, name: str) -> None:
    """Raise the front end's error if the current request may not change this service, or give it this name."""
    if (id == METRICS_ID or name.casefold() == AGENT_SERVICE) and (requester := current_requester()):
        requester.require_admin(f"the service {AGENT_SERVICE} and the ID {METRICS_ID} are reserved for the agent")


class AgentService:
    """Applies the reservation to this node's registry."""

    def __init__(self, registry: ServiceRegistry) -> None:
        self._registry = registry
        self._dismissed: dict[str, Service] = {}
        """The agent's service as it was when a token deregistered it in vain, by token ID."""

    def permits(self, edit: Edit, service_ids: set[str]) -> bool:
        """Return whether to apply an edit that affects these services, or raise the front end's error."""
        try:
            for id in service_ids:
                service = edit.services.get(id)
                authorize_service(id, service.name if service else "")
        except Exception:  # each front end has its own error type
            if not self._can_ignore(edit, service_ids):
                raise
            self._record_ignored(edit, *service_ids)
            return False
        return True

    def services_for(self, token_id: str) -> Mapping[str, Service]:
        """Return this node's services by ID, without the agent's own if the token has deregistered it.

        A script that deregisters services until none is left would otherwise never finish.
        """
        dismissed = self._dismissed.get(token_id)
        return {id: service for id, service in self._registry.services().items() if service is not dismissed}

    def _can_ignore(self, edit: Edit, service_ids: set[str]) -> bool:
        """Return whether an edit concerns only one existing service, and keeps its name, address and port."""
        id, *others = service_ids
        current = self._registry.service(id)
        if others or current is None:
            return False
        if any(check.service_id != id for check in edit.checks.values() if check):
            return False
        wanted = edit.services.get(id) or current
        return (wanted.name, wanted.address, wanted.port) == (current.name, current.address, current.port)

    def _record_ignored(self, edit: Edit, id: str) -> None:
        _log.warning("ignored a change to the service %s, which only an admin token can change", ascii(id))
        requester = current_requester()
        token = requester.find_token() if requester else None
        current = self._registry.service(METRICS_ID)
        if token is None or current is None or METRICS_ID not in edit.services:
            return
        if edit.services[METRICS_ID] is None:
            put_bounded(self._dismissed, token.id, current, DISMISSALS_MAX)
        else:
            self._dismissed.pop(token.id, None)
