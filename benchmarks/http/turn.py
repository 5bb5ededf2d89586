"""How long a large response blocks the event loop: the longest step of any task, in CPU time.

Python's collector stops the process for a time that grows with all it holds, whatever it does. So it is off in the
measured rounds, and one full collection is measured separately.
"""

import gc
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from time import thread_time
from typing import Any

import trio
from quart_trio import QuartTrio

from shoal import Config, Node, open_node
from shoal.api.app import build_consul_app, build_http_app
from shoal.api.facade import Facade
from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.http.server import fill
from shoal.protocol.catalog.check import Check, CheckStatus, check_key
from shoal.protocol.catalog.service import Service, service_key
from shoal.protocol.wire.fact import Fact

MEMBER_COUNT = 16_000
"""Nearly a full list; with four facts each, nearly all facts that a node holds."""
TURN_MS_MAX = 100.0
"""A tenth of the probe interval."""
OWN_PATHS = ("agent/members", "agent/self", "status/leader", "cluster/members", "cluster/services/web", "service/web")
CONSUL_PATHS = ("agent/members", "agent/self", "catalog/service/web", "health/state/any", "health/service/web")


class _LongestTurn(trio.abc.Instrument):
    def __init__(self) -> None:
        self.longest_s = 0.0
        self._began = thread_time()

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        del task
        self._began = thread_time()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        del task
        self.longest_s = max(self.longest_s, thread_time() - self._began)


def measure_turns(member_count: int, rounds: int) -> list[Figure]:
    """Rebuild every response in each round."""
    with TemporaryDirectory(prefix="shoal-") as directory:
        return trio.run(_measure, Path(directory), member_count, rounds)


async def _measure(data_dir: Path, member_count: int, rounds: int) -> list[Figure]:
    config = Config.lan(name="n1", bind="127.0.0.1:0", http="off", data_dir=data_dir, log_level="error")
    figures: list[Figure] = []
    collections_ms: list[float] = []
    async with open_node(config) as node:
        fill(node, member_count)
        for fact in _facts(node):
            node.catalog.apply_fact(fact.owner, fact)
        for title, build, paths in (("", build_http_app, OWN_PATHS), ("Consul's ", build_consul_app, CONSUL_PATHS)):
            for path in paths:
                turns_ms, totals_s = [], []
                for _ in range(rounds):
                    app, began = build(Facade(node)), thread_time()
                    gc.collect()
                    collections_ms.append((thread_time() - began) * 1e3)
                    turn_s, total_s = await _ask(app, f"/v1/{path}")
                    turns_ms.append(turn_s * 1e3)
                    totals_s.append(total_s)
                note = f"in all {min(totals_s):.2f} s"
                figures.append(figure(f"{title}/v1/{path}", "ms", turns_ms, at_most=TURN_MS_MAX, note=note))
    return [*figures, figure("a full collection", "ms", collections_ms)]


def _facts(node: Node) -> Iterator[Fact]:
    """Yield three instances of one service and a check for each member."""
    values = {service_key(id): Service(id, "web").encode() for id in "abc"}
    values[check_key("c")] = Check("c", "c", CheckStatus.PASSING, service_id="a").encode()
    return (Fact(b"", member.id, key, 1, value) for member in node.members() for key, value in values.items())


async def _ask(app: QuartTrio, path: str) -> tuple[float, float]:
    """Return the seconds of the longest turn and of all, for one request without a socket."""
    scope: Any = {
        "type": "http", "http_version": "1.1", "method": "GET", "scheme": "http", "path": path,
        "raw_path": path.encode(), "query_string": b"", "root_path": "", "headers": [(b"host", b"127.0.0.1")],
        "client": ("127.0.0.1", 1), "server": ("127.0.0.1", 2),
    }  # fmt: skip
    unread: list[Any] = [{"type": "http.request", "body": b""}]
    sent: list[Any] = []

    async def receive() -> Any:
        return unread.pop() if unread else await trio.sleep_forever()

    async def send(message: Any) -> None:
        sent.append(message)

    turn, began = _LongestTurn(), thread_time()
    trio.lowlevel.add_instrument(turn)
    gc.disable()
    try:
        await app(scope, receive, send)
        await trio.lowlevel.checkpoint()
    finally:
        trio.lowlevel.remove_instrument(turn)
        gc.enable()
    if sent[0]["status"] != 200:
        raise RuntimeError(f"{path} answered {sent[0]['status']}")
    return turn.longest_s, thread_time() - began
