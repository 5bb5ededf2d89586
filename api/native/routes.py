"""The route table of the native API."""

from quart import Blueprint

from shoal.api.facade import Facade
from shoal.api.http.auth import Access
from shoal.api.http.pipeline import DELETE, GET_HEAD, POST, PUT, RequestCounter
from shoal.api.http.quart_app import make_blueprint
from shoal.api.native.cluster import ClusterRoutes
from shoal.api.native.diagnostics import DiagnosticRoutes
from shoal.api.native.event import EventRoutes
from shoal.api.native.expectation import ExpectationRoutes
from shoal.api.native.join_token import JoinTokenRoutes
from shoal.api.native.journal import JournalRoutes
from shoal.api.native.key import KeyRoutes
from shoal.api.native.license import LicenseRoutes
from shoal.api.native.lookup import LookupRoutes
from shoal.api.native.messaging import MessagingRoutes
from shoal.api.native.registration import RegistrationRoutes
from shoal.api.native.revocation import RevocationRoutes
from shoal.api.native.service import ServiceListRoutes
from shoal.api.native.sign_in import SignInRoutes
from shoal.api.native.targets import TargetRoutes
from shoal.api.native.token import TokenRoutes


def native_blueprint(facade: Facade, access: Access, counter: RequestCounter) -> Blueprint:
    """Return the native routes. `access` reads tokens as the listener's dialect does."""
    cluster = ClusterRoutes(facade, access)
    events = EventRoutes(facade, access, counter)
    keys = KeyRoutes(facade, access)
    revocations = RevocationRoutes(facade, access)
    license = LicenseRoutes(facade, access)
    tokens = TokenRoutes(facade, access)
    sign_in = SignInRoutes(facade, access)
    services = ServiceListRoutes(facade, access)
    messaging = MessagingRoutes(facade, access, counter)
    registrations = RegistrationRoutes(facade, access)
    expectations = ExpectationRoutes(facade, access)
    lookup = LookupRoutes(facade, access)
    diagnostics = DiagnosticRoutes(facade, access)
    join_tokens = JoinTokenRoutes(facade, access)
    routes = (
        ("/v1/cluster/identity", GET_HEAD, cluster.identity),
        ("/v1/cluster/status", GET_HEAD, diagnostics.status),
        ("/v1/cluster/members", GET_HEAD, cluster.members),
        ("/v1/cluster/explain/<path:node>", GET_HEAD, cluster.explain),
        ("/v1/cluster/rtt", GET_HEAD, lookup.rtt),
        ("/v1/cluster/owner", GET_HEAD, lookup.owner),
        ("/v1/cluster/logs", GET_HEAD, diagnostics.logs),
        ("/v1/cluster/debug", GET_HEAD, diagnostics.debug),
        ("/v1/cluster/tags", GET_HEAD, cluster.own_tags),
        ("/v1/cluster/maintenance", GET_HEAD, cluster.maintenance),
        ("/v1/cluster/maintenance", PUT, cluster.set_maintenance),
        ("/v1/cluster/force-leave", POST, cluster.force_leave),
        ("/v1/cluster/leave", POST, cluster.leave),
        ("/v1/cluster/reload", POST, cluster.reload),
        ("/v1/cluster/tags", PUT, cluster.tags),
        ("/v1/cluster/events", GET_HEAD, events.stream),
        ("/v1/cluster/history", GET_HEAD, events.history),
        ("/v1/cluster/journal", GET_HEAD, JournalRoutes(facade, access).search),
        ("/v1/cluster/user-events", GET_HEAD, messaging.recent),
        ("/v1/cluster/user-events", POST, messaging.fire),
        ("/v1/cluster/queries", GET_HEAD, messaging.receive_queries),
        ("/v1/cluster/queries", POST, messaging.query),
        ("/v1/cluster/queries/<query_id>/response", POST, messaging.respond),
        ("/v1/cluster/queries/<query_id>/decline", POST, messaging.decline),
        ("/v1/cluster/messages", GET_HEAD, messaging.receive_messages),
        ("/v1/cluster/messages", POST, messaging.send),
        ("/v1/cluster/messages/<message_id>/ack", POST, messaging.acknowledge),
        ("/v1/cluster/messages/<message_id>/requeue", POST, messaging.requeue),
        ("/v1/cluster/keys", GET_HEAD, keys.list),
        ("/v1/cluster/keys", POST, keys.add),
        ("/v1/cluster/keys/<key_id>/use", POST, keys.use),
        ("/v1/cluster/keys/<key_id>/retire", POST, keys.retire),
        ("/v1/cluster/revocations", GET_HEAD, revocations.list),
        ("/v1/cluster/revocations", POST, revocations.add),
        ("/v1/cluster/keys/rotate", POST, revocations.rotate),
        ("/v1/cluster/license", GET_HEAD, license.show),
        ("/v1/cluster/license", PUT, license.apply),
        ("/v1/cluster/tokens", GET_HEAD, tokens.list),
        ("/v1/cluster/tokens", POST, tokens.create),
        ("/v1/cluster/tokens/<token_id>", DELETE, tokens.revoke),
        ("/v1/cluster/token-grants", POST, tokens.register),
        ("/v1/cluster/join-tokens", GET_HEAD, join_tokens.list),
        ("/v1/cluster/join-tokens", POST, join_tokens.create),
        ("/v1/cluster/join-tokens/<token_id>", DELETE, join_tokens.revoke),
        ("/v1/cluster/sign-in/codes", POST, sign_in.create_code),
        ("/v1/cluster/sign-in", POST, sign_in.exchange),
        ("/v1/cluster/services", GET_HEAD, services.list),
        ("/v1/cluster/services/<path:name>", GET_HEAD, services.instances),
        ("/v1/cluster/nodes", GET_HEAD, services.nodes),
        ("/v1/cluster/nodes/<path:node>", GET_HEAD, services.node),
        ("/v1/cluster/targets", GET_HEAD, TargetRoutes(facade, access).targets),
        ("/v1/cluster/expectations", GET_HEAD, expectations.list),
        ("/v1/cluster/expectations/<path:name>", PUT, expectations.put),
        ("/v1/cluster/expectations/<path:name>", DELETE, expectations.clear),
        ("/v1/cluster/registrations", GET_HEAD, registrations.list),
        ("/v1/cluster/registrations", PUT, registrations.register),
        ("/v1/cluster/registrations/<path:service_id>", DELETE, registrations.deregister),
        ("/v1/cluster/lost-services/<path:name>", DELETE, registrations.retire),
        ("/v1/cluster/maintenance/<path:service_id>", PUT, registrations.set_maintenance),
        ("/v1/cluster/heartbeats/<path:service_id>", PUT, registrations.heartbeat),
    )
    return make_blueprint("native", routes, access)
