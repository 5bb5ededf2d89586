"""Consul's HTTP API: its agent API as the page of 0.7 has it, and the read side of catalog, health and status.

Reading order. `routes` finds a handler by prefix, `messages` has the sentences, `refusals` answers where no route
matches, `tenancy` rejects namespaces and partitions. `agent/`: `agent` (self, members, join, force-leave and the like),
`service`, `check`, `maintenance`, `local_health`, `host` and `monitor`; `body` reads requests. `catalog/`:
`query_options` reads the options of all its routes, `query` selects what they list, `listing` answers; `catalog`,
`health`, `coordinate`, `mesh`, `intention` and `status` are the routes; `external` writes to the catalog. `vacancy`
answers for what a Consul stores and Shoal does not, `acl` for its tokens. `serialize` makes Consul's JSON.

Requests are read as by 0.7 (GET where it says so, unknown keys ignored), answers are those of 1.x.
"""

from shoal.api.consul.acl import add_acl_routes
from shoal.api.consul.agent.agent import add_agent_routes
from shoal.api.consul.agent.check import add_check_routes
from shoal.api.consul.agent.host import add_host_route
from shoal.api.consul.agent.local_health import add_local_health_routes
from shoal.api.consul.agent.maintenance import add_maintenance_routes
from shoal.api.consul.agent.monitor import add_monitor_route
from shoal.api.consul.agent.service import add_service_routes
from shoal.api.consul.catalog.catalog import add_catalog_routes
from shoal.api.consul.catalog.coordinate import add_coordinate_routes
from shoal.api.consul.catalog.external import add_external_routes
from shoal.api.consul.catalog.health import add_health_routes
from shoal.api.consul.catalog.listing import Lister
from shoal.api.consul.intention import add_intention_routes
from shoal.api.consul.mesh import add_mesh_routes
from shoal.api.consul.routes import prepare_routes
from shoal.api.consul.status import add_status_routes
from shoal.api.consul.stubs import add_vacancy_routes
from shoal.api.facade import Facade
from shoal.api.http.auth import Access
from shoal.api.http.pipeline import HttpApp, RequestCounter

__all__ = ["add_consul_routes"]


def add_consul_routes(
    app: HttpApp,
    view: Facade,
    access: Access,
    counter: RequestCounter,
) -> None:
    """Add the dialect to an app."""
    lister = Lister(view, access)
    prepare_routes(app)
    add_agent_routes(app, view, access, counter)
    add_host_route(app, access)
    add_monitor_route(app, access)
    add_service_routes(app, view, access)
    add_check_routes(app, view, access)
    add_maintenance_routes(app, view, access)
    add_local_health_routes(app, view, access)
    add_catalog_routes(app, view, lister)
    add_external_routes(app, view, access)
    add_health_routes(app, view, lister)
    add_coordinate_routes(app, view, access, lister)
    add_mesh_routes(app, view, lister)
    add_intention_routes(app, view, access)
    add_vacancy_routes(app, view, lister)
    add_acl_routes(app, access)
    add_status_routes(app, view)
