"""Roll out a version with an event, then use a query to check who runs it.

    shoal keys new cluster.key
    python examples/deploy.py serve 7946 127.0.0.1:7946 127.0.0.1:7947   # a server's own port, and then the seeds
    python examples/deploy.py serve 7947 127.0.0.1:7946 127.0.0.1:7947
    python examples/deploy.py release v2 127.0.0.1:7946 127.0.0.1:7947

Every server has the same seeds, including the first. A temporary node remembers no peers, so without seeds a restarted
server would miss releases until the others found it.

`release` prints each server's version, and fails unless all of them report the new one. With an agent in the cluster,
`shoal event deploy v2` and `shoal query version` do the same from a shell.
"""

import asyncio
import sys
from contextlib import suppress

import shoal
from shoal import aio

SERVERS = {"role": "server"}
ATTEMPTS = 5


class Server:
    """A server that runs one version of an application."""

    def __init__(self) -> None:
        self.version = b"v1"

    async def follow_releases(self, cluster: aio.Cluster) -> None:
        """Switch to each version that is announced."""
        async for event in cluster.subscribe("deploy"):
            if isinstance(event, aio.EventsLost):
                print(f"missed {event.count} events, so this server may be out of date", flush=True)
            else:
                print(f"{event.sender} released {event.payload.decode(errors='replace')}", flush=True)
                self.version = event.payload

    async def report_version(self, cluster: aio.Cluster) -> None:
        """Respond to queries for the version."""
        async with cluster.respond("version") as queries:
            async for query in queries:
                with suppress(aio.QueryClosed):  # the query has timed out
                    await query.respond(self.version)


async def serve(port: str, *seeds: str) -> None:
    """Run a server until it is interrupted."""
    config = shoal.Config.local(
        name="server", bind=f"127.0.0.1:{port}", join=list(seeds), key_file="cluster.key", tags={"role": "server"}
    )
    server = Server()
    async with aio.Cluster(config, is_temporary=True) as cluster:
        await asyncio.gather(server.follow_releases(cluster), server.report_version(cluster))


async def read_versions(cluster: aio.Cluster) -> dict[str, str | None]:
    """Return each server's version, or None if it did not respond."""
    versions: dict[str, str | None] = {}
    async for result in cluster.query("version", tags=SERVERS):
        match result:
            case aio.QueryResponse(member=name, payload=payload):
                versions[name] = payload.decode(errors="replace")
            case aio.QuerySummary():
                versions |= dict.fromkeys(result.no_response)
    return versions


async def release(version: str, *seeds: str) -> str | None:
    """Announce a version, and wait until all servers run it. Return an error message if they don't."""
    config = shoal.Config.local(name="release", bind="127.0.0.1:0", join=list(seeds), key_file="cluster.key")
    async with aio.Cluster(config, is_temporary=True) as cluster:
        await cluster.joined()
        await cluster.fire("deploy", version.encode(), tags=SERVERS)
        for _ in range(ATTEMPTS):
            await asyncio.sleep(0.5)
            versions = await read_versions(cluster)
            if is_done := set(versions.values()) == {version}:
                break
    for name, running in sorted(versions.items()):
        print(f"{name}: {running or 'no response'}")
    return None if is_done else f"{version} is not running on every server"


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["serve", port, *seeds] if seeds:
            with suppress(KeyboardInterrupt):
                asyncio.run(serve(port, *seeds))
        case ["release", version, *seeds] if seeds:
            sys.exit(asyncio.run(release(version, *seeds)))
        case _:
            sys.exit(__doc__)
