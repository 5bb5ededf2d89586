"""A cache sharded across FastAPI processes. Each stores the keys that it owns and redirects requests for the rest.

    pip install fastapi uvicorn
    shoal keys new cluster.key
    export SEEDS="127.0.0.1:7946 127.0.0.1:7947"
    PORT=8001 GOSSIP=127.0.0.1:7946 uvicorn --app-dir examples fastapi_app:app --port 8001
    PORT=8002 GOSSIP=127.0.0.1:7947 uvicorn --app-dir examples fastapi_app:app --port 8002
    curl -L -X PUT '127.0.0.1:8001/cache/color?value=blue'
    curl -L 127.0.0.1:8002/cache/color

Every process has the same seeds, including the first. A temporary node remembers no peers, so without seeds a restarted
process would claim every key until the others found it.

Run one worker per port: a redirect cannot select among workers that share a port.
"""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from urllib.parse import quote

from fastapi import FastAPI, HTTPException
from fastapi.responses import RedirectResponse

import shoal
from shoal import aio
from shoal.ring import Ring

data: dict[str, str] = {}


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    """Run a node for the lifetime of the app."""
    config = shoal.Config.lan(
        name="cache",
        bind=os.environ.get("GOSSIP", "127.0.0.1:7946"),
        join=os.environ["SEEDS"].split(),
        key_file="cluster.key",
        tags={"role": "cache", "url": f"http://127.0.0.1:{os.environ['PORT']}"},
    )
    async with aio.Cluster(config, is_temporary=True) as cluster:
        with suppress(TimeoutError):  # no seed is running, so this is the first process
            await cluster.joined(timeout=5)
        app.state.cluster, app.state.ring = cluster, Ring(cluster, tags={"role": "cache"})
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/members")
async def members() -> dict[str, str]:
    """Return each member's status."""
    return {member.name: member.status.value for member in app.state.cluster.members()}


@app.get("/cache/{key}", response_model=None)
async def read(key: str) -> str | RedirectResponse:
    """Return a cached value, or redirect to the key's owner."""
    owner = app.state.ring.owner(key)
    if not owner.is_local:
        return RedirectResponse(f"{owner.tags['url']}/cache/{quote(key, safe='')}", 307)
    if key not in data:
        raise HTTPException(404)
    return data[key]


@app.put("/cache/{key}", response_model=None)
async def write(key: str, value: str) -> RedirectResponse | None:
    """Store a value, or redirect to the key's owner."""
    owner = app.state.ring.owner(key)
    if not owner.is_local:
        return RedirectResponse(f"{owner.tags['url']}/cache/{quote(key, safe='')}?value={quote(value, safe='')}", 307)
    data[key] = value
    return None
