"""The server of `listing`: a node with a given number of members, and a bare app that sends the same bytes.

    python -m benchmarks.micro.subjects.listing_server DATA_DIR MEMBER_COUNT PATH

It prints `ports node=PORT bare=PORT`, and serves until it is killed. The bare one is an ASGI callable on hypercorn as
it comes: no framework, no guard, no token, and no connection of ours.
"""

import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, cast

import hypercorn
import hypercorn.trio
import trio
from hypercorn.typing import ASGIFramework

from shoal import Config, Node, open_node
from shoal.api.app import build_http_app
from shoal.api.facade import Facade
from shoal.api.http.responses import JSON_TYPE
from shoal.api.http.server import App, ListenConfig, serve
from shoal.benchmarks.micro.material import make_authors
from shoal.node.process import parent_death
from shoal.protocol.address import Address
from shoal.protocol.wire.message import Claim, Packet

ANY_PORT = Address("127.0.0.1", 0)
CLAIMS_AT_ONCE = 50
MANY = 1_000_000
"""Requests over one connection, as many as our own server allows: wrk counts a closed one as an error."""


def bare_asgi(body: bytes) -> ASGIFramework:
    """Make an app that responds to every request with `body`."""

    async def app(scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] == "lifespan":
            await receive()
            await send({"type": "lifespan.startup.complete"})
            await receive()  # the shutdown event, which never comes
            return
        headers = [(b"content-type", JSON_TYPE.encode()), (b"content-length", str(len(body)).encode())]
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": body})

    return cast(ASGIFramework, app)


async def serve_bare(app: ASGIFramework, task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED) -> None:
    """Serve an app with Hypercorn's defaults; report the port."""
    config = hypercorn.Config()
    config.bind = ["127.0.0.1:0"]
    config.errorlog = None
    config.keep_alive_max_requests = MANY
    async with trio.open_nursery() as nursery:
        binds = await nursery.start(partial(hypercorn.trio.serve, app, config))
        task_status.started(int(binds[0].rsplit(":", 1)[1]))


def fill(node: Node, count: int) -> None:
    """Add fake members, and stop the node's timers, or its probes would declare them failed."""
    driver = node.driver
    authors = [replace(author, address=Address("127.0.0.1", 1)) for author in make_authors(driver.keyring, count - 1)]
    for begin in range(0, len(authors), CLAIMS_AT_ONCE):
        claims = tuple(Claim(author.record()) for author in authors[begin : begin + CLAIMS_AT_ONCE])
        driver.perform(node.engine.handle_packet(driver.now, authors[0].id, Packet((), claims)))
    node.engine.next_deadline = lambda: None


async def main(data_dir: str, member_count: int, path: str) -> None:
    """Serve both."""
    config = Config.lan(name="n1", bind="127.0.0.1:0", http="off", data_dir=Path(data_dir), log_level="error")
    async with open_node(config) as node, trio.open_nursery() as nursery:
        fill(node, member_count)
        app = build_http_app(Facade(node))
        response = await app.test_client().get(path)
        body = await response.get_data(as_text=False)
        address = await nursery.start(partial(serve, cast(App, app), ListenConfig(ANY_PORT)))
        bare_port = await nursery.start(serve_bare, bare_asgi(body))
        print(f"ports node={address.port} bare={bare_port}", flush=True)
        await trio.sleep_forever()


if __name__ == "__main__":
    parent_death.die_with_parent()
    trio.run(main, sys.argv[1], int(sys.argv[2]), sys.argv[3])
