"""All of our own routes, added to an app."""

from shoal.api.facade import Facade
from shoal.api.http.auth import Access
from shoal.api.http.pipeline import HttpApp, RequestCounter
from shoal.api.native.cluster import add_cluster_routes
from shoal.api.native.event import add_event_routes
from shoal.api.native.key import add_key_routes
from shoal.api.native.license import add_license_routes
from shoal.api.native.probe import add_probe_routes
from shoal.api.native.revocation import add_revocation_routes
from shoal.api.native.service import add_service_routes
from shoal.api.native.sign_in import add_sign_in_routes
from shoal.api.native.token import add_token_routes


def add_native_routes(app: HttpApp, view: Facade, access: Access, counter: RequestCounter) -> None:
    """Add them to an app; `access` reads tokens as that app's dialect does."""
    add_cluster_routes(app, view, access)
    add_event_routes(app, view, access, counter)
    add_key_routes(app, view, access)
    add_revocation_routes(app, view, access)
    add_license_routes(app, view, access)
    add_token_routes(app, view, access)
    add_sign_in_routes(app, view, access)
    add_service_routes(app, view, access)
    add_probe_routes(app, view, access, counter)
