"""Reads the lists of services as load balancers do. One failed request fails the whole refresh, as in Traefik."""

from typing import Any

from shoal.simulations.histories.view import Reader, Route, Routes, body_of

CONSUL_CATALOG = "/v1/catalog/services"
CONSUL_CHECKS = "/v1/health/state/any"
NOMAD_SERVICES = "/v1/services"
NODE_ITSELF = ""
"""The `ServiceName` of a check that concerns a whole node."""


class ListReader:
    """Reads the lists of one process. It requests the listed services again only if something may have changed."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self._inputs: object = None
        self._routes: dict[str, Routes] = {}

    async def read(self, version: object) -> dict[str, Routes]:
        """Return the routes by list. `version` must change whenever the node's members or its catalog do."""
        catalog = body_of(await self._reader.consul(CONSUL_CATALOG))
        checks = body_of(await self._reader.consul(CONSUL_CHECKS))
        namespaces = body_of(await self._reader.http(NOMAD_SERVICES))
        inputs = (version, catalog, checks, namespaces)
        # An error can end with nothing but the passing of time.
        if inputs != self._inputs or None in self._routes.values():
            self._inputs = inputs
            self._routes = {
                CONSUL_CATALOG: None if catalog is None else await self._follow_consul(catalog),
                CONSUL_CHECKS: None if checks is None else _routes_of_checks(checks),
                NOMAD_SERVICES: None if namespaces is None else await self._follow_nomad(namespaces),
            }
        return self._routes

    async def _follow_consul(self, catalog: Any) -> Routes:
        routes = set()
        for name in catalog:
            entries = body_of(await self._reader.consul(f"/v1/health/service/{name}"))
            if entries is None:
                return None
            for entry in entries:
                if all(map(_is_passing, entry["Checks"])):
                    routes.add(Route(name, entry["Node"]["Address"]))
        return frozenset(routes)

    async def _follow_nomad(self, namespaces: Any) -> Routes:
        names = [service["ServiceName"] for namespace in namespaces for service in namespace["Services"]]
        routes: set[Route] = set()
        for name in names:
            registrations = body_of(await self._reader.http(f"/v1/service/{name}"))
            if registrations is None:
                return None
            routes.update(Route(name, one["Address"]) for one in registrations)
        return frozenset(routes)


def _routes_of_checks(checks: Any) -> Routes:
    """Return the healthy nodes, and their services that have checks and pass them. fabio reads this list."""
    checked = {Route(check["ServiceName"], check["Node"]) for check in checks}
    failing = {Route(check["ServiceName"], check["Node"]) for check in checks if not _is_passing(check)}
    return frozenset(route for route in checked - failing if Route(NODE_ITSELF, route.machine) not in failing)


def _is_passing(check: Any) -> bool:
    return bool(check["Status"] == "passing")
