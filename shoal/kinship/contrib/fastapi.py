"""Runs a node for the lifetime of a FastAPI app: `FastAPI(lifespan=cluster_lifespan(config))`."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import asdict, dataclass
from datetime import timedelta

from fastapi import APIRouter, FastAPI, Request, Response
from fastapi.requests import HTTPConnection

from shoal.kinship.cluster import Cluster
from shoal.kinship.config import Config
from shoal.kinship.failure import KinshipClosed
from shoal.kinship.metrics import prometheus_text
from shoal.kinship.ring import Ring, Where, read_where
from shoal.kinship.run import LEAVE_TIMEOUT_S

__all__ = ["cluster_lifespan", "cluster_router", "get_cluster", "get_ring"]

METRICS_MEDIA_TYPE = "text/plain; version=0.0.4; charset=utf-8"


@dataclass
class MemberInfo:
    """An item in the response of the `members` route."""

    name: str
    addr: str
    state: str
    epoch: int
    meta: dict[str, str]


def cluster_lifespan(
    config: Config | Callable[[], Config], *, leave_timeout: float | timedelta = LEAVE_TIMEOUT_S
) -> Callable[[FastAPI], AbstractAsyncContextManager[None]]:
    """Return a lifespan that keeps a running cluster in `app.state.cluster`. A function is called in each worker."""
    if not (isinstance(config, Config) or callable(config)):
        raise TypeError(f"expected a Config or a function that returns one, got {type(config).__name__}")

    @asynccontextmanager
    async def run_cluster(app: FastAPI) -> AsyncIterator[None]:
        cluster = app.state.cluster = await Cluster(config() if callable(config) else config).start()
        try:
            yield
        finally:
            with suppress(KinshipClosed):
                await cluster.shut_down(leave_timeout)

    return run_cluster


async def get_cluster(conn: HTTPConnection) -> Cluster:
    """Return the app's cluster. Use it as a dependency of an HTTP or WebSocket route."""
    cluster: Cluster | None = getattr(conn.app.state, "cluster", None)
    if cluster is None:
        raise RuntimeError("the app has no app.state.cluster: pass lifespan=cluster_lifespan(config) to FastAPI")
    return cluster


def get_ring(where: Where = None) -> Callable[[HTTPConnection], Awaitable[Ring[Cluster]]]:
    """Return a dependency that provides a ring of the matching members. Equal filters share one ring."""
    where = read_where(where)
    key = where if where is None or callable(where) else frozenset(where.items())

    async def provide_ring(conn: HTTPConnection) -> Ring[Cluster]:
        cluster = await get_cluster(conn)
        if getattr(conn.app.state, "rings_cluster", None) is not cluster:
            conn.app.state.rings_cluster = cluster
            conn.app.state.cluster_rings = {}
        ring: Ring[Cluster] = conn.app.state.cluster_rings.setdefault(key, Ring(cluster, where=where))
        return ring

    return provide_ring


def cluster_router(prefix: str = "/cluster", *, metrics: bool = False) -> APIRouter:
    """Return the routes `members` and `stats`, and optionally `metrics`. They have no authentication of their own."""
    router = APIRouter(prefix=prefix, tags=["cluster"])
    router.add_api_route("/members", _list_members, name="members")
    router.add_api_route("/stats", _show_stats, name="stats")
    if metrics:
        router.add_api_route("/metrics", _show_metrics, name="metrics_text", response_class=Response)
    return router


async def _list_members(request: Request) -> list[MemberInfo]:
    members = (await get_cluster(request)).members()
    rows = [MemberInfo(one.name, one.addr, one.state.name, one.epoch, dict(one.meta)) for one in members]
    return sorted(rows, key=lambda row: row.name)


async def _show_stats(request: Request) -> dict[str, int]:
    return asdict((await get_cluster(request)).stats())


async def _show_metrics(request: Request) -> Response:
    return Response(prometheus_text(await get_cluster(request)), media_type=METRICS_MEDIA_TYPE)
