"""Reserves the agent's own service, because Prometheus sends its token to whatever address is registered there.

The service's checks are reserved too, since a critical one can deregister it. So is its name, by which other kinds of
discovery select it. The agent itself, its configuration files and an embedding program are not restricted.
"""

from shoal.node.journal.actions import current_requester
from shoal.node.services.inventory import Inventory
from shoal.node.storage.services import CONFIGURED, Edit
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID


def authorize_service(id: str, name: str = "") -> None:
    """Raise the front end's error if the current request may not change this service, or give it this name."""
    if (id == METRICS_ID or name.casefold() == AGENT_SERVICE) and (requester := current_requester()):
        requester.require_admin(f"the service {AGENT_SERVICE} and the ID {METRICS_ID} are reserved for the agent")


def authorize_edit(edit: Edit, inventory: Inventory) -> None:
    """Call `authorize_service` for each service that an edit affects."""
    if edit.token_id == CONFIGURED:
        return
    for id, service in edit.services.items():
        authorize_service(id, service.name if service else "")
    gaining = (check.service_id for check in edit.checks.values() if check)
    losing = (inventory.checks[id].check.service_id for id in edit.checks if id in inventory.checks)
    for id in (*edit.maintenance, *gaining, *losing):
        authorize_service(id)
