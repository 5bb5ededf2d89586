"""A monitored cluster, as the scripts in `outages` see it. Its hosts are simulated nodes or real agents."""

from abc import ABC, abstractmethod

LONG_TTL = {"ttl": "1h"}
"""A check that changes only when a script reports its status."""


class Site(ABC):
    """Hosts named n1, n2, ..., oldest first, and a Prometheus that discovers them."""

    @abstractmethod
    async def begin(self):
        """Wait until Prometheus has scraped every host. The times of alerts count from the return of this call."""

    @abstractmethod
    async def until_scrape(self, host, ahead_s):
        """Wait until a host's next scrape is `ahead_s` away."""

    @abstractmethod
    async def call(self, host, method, path, body=None):
        """Send a request to a host's native API, and check that it succeeds."""

    @abstractmethod
    async def kill(self, *hosts):
        """End hosts without warning."""

    @abstractmethod
    async def leave(self, host):
        """Make a host leave the cluster and exit."""

    @abstractmethod
    async def restart(self, host, down_s):
        """Stop an agent as systemd does, and start it again."""

    @abstractmethod
    async def crash_embedded_app(self, service):
        """Run an app that embeds a node and registers a service, until it dies of an exception a few seconds later."""

    @abstractmethod
    async def restart_prometheus_with_revoked_token(self):
        """Restart Prometheus, which from then on can neither discover nor scrape."""

    async def register(self, host, name, status="passing", check=LONG_TTL, **fields):
        await self.call(host, "PUT", "/v1/cluster/registrations", {"name": name, "checks": [check], **fields})
        await self.report(host, fields.get("id", name), status)

    async def report(self, host, service_id, status):
        await self.call(host, "PUT", f"/v1/cluster/heartbeats/{service_id}", {"status": status})

    async def deregister(self, host, service_id):
        await self.call(host, "DELETE", f"/v1/cluster/registrations/{service_id}")
