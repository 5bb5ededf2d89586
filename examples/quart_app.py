"""A Quart app that joins a cluster and lists its members.

    shoal keys new cluster.key
    shoal agent --bind 127.0.0.1:7946 --key-file cluster.key   # the seed, in another terminal
    SEEDS=127.0.0.1:7946 hypercorn --bind 127.0.0.1:8001 examples/quart_app:app

Without SEEDS, the app runs as a cluster of one.
"""

import os
from collections.abc import AsyncIterator

from quart import Quart

import shoal
from shoal import aio

app = Quart(__name__)


@app.while_serving
async def run_node() -> AsyncIterator[None]:
    """Run a node for the lifetime of the app."""
    seeds = os.environ.get("SEEDS", "").split()
    config = shoal.Config.lan(name="quart", bind="127.0.0.1:0", join=seeds, key_file="cluster.key")
    async with aio.Cluster(config, is_temporary=True) as cluster:
        app.config["cluster"] = cluster
        yield


@app.get("/members")
async def members() -> dict[str, str]:
    """Return each member's status."""
    return {member.name: member.status.value for member in app.config["cluster"].members()}
