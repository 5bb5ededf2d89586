"""The route table of the Nomad dialect."""

from typing import Final

from quart import Blueprint

from shoal.api.facade import Facade
from shoal.api.http.auth import Access
from shoal.api.http.pipeline import GET, RequestCounter
from shoal.api.http.quart_app import make_blueprint
from shoal.api.nomad.agent import AgentRoutes
from shoal.api.nomad.event import NomadEventStreams
from shoal.api.nomad.monitor import NomadMonitor
from shoal.api.nomad.service import ServiceRoutes

PUT_POST: Final = ("PUT", "POST")


def nomad_blueprint(facade: Facade, access: Access, counter: RequestCounter) -> Blueprint:
    """Return the dialect's routes."""
    agent = AgentRoutes(facade, access, counter)
    services = ServiceRoutes(facade, access)
    routes = (
        ("/v1/agent/self", GET, agent.self),
        ("/v1/agent/members", GET, agent.members),
        ("/v1/agent/servers", GET, agent.servers),
        ("/v1/agent/servers", PUT_POST, agent.replace_servers),
        ("/v1/agent/join", PUT_POST, agent.join),
        ("/v1/agent/force-leave", PUT_POST, agent.force_leave),
        ("/v1/agent/health", GET, agent.health),
        ("/v1/agent/monitor", GET, NomadMonitor(facade, access).open),
        ("/v1/status/leader", GET, agent.leader),
        ("/v1/status/peers", GET, agent.peers),
        ("/v1/regions", GET, agent.regions),
        ("/v1/metrics", GET, agent.metrics),
        ("/v1/services", GET, services.list),
        ("/v1/service/<path:name>", GET, services.show),
        ("/v1/service/", GET, services.reject_unnamed),
        ("/v1/event/stream", GET, NomadEventStreams(facade, access, counter).open),
    )
    return make_blueprint("nomad", routes, access)
