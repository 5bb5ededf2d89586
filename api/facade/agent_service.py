"""Reserves the agent's own service, because Prometheus sends its token to whatever address is registered there.

The service's checks are reserved too, since a critical one can deregister it. So is its name, by which other kinds of
discovery select it. The agent itself, its configuration files and an embedding program are not restricted.
"""

from shoal.node.journal.actions import current_requester
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID


def authorize_service(id: str, name: str) -> None:
    """Raise the front end's error if the current request may not change this service, or give it this name."""
    if (id == METRICS_ID or name.casefold() == AGENT_SERVICE) and (requester := current_requester()):
        requester.require_admin(f"the service {AGENT_SERVICE} and the ID {METRICS_ID} are reserved for the agent")
