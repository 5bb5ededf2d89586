"""A node whose writes take time."""

import trio

from shoal.api.http.pipeline import POST
from shoal.api.http.responses import Response
from tests.api.http_client import add_routes, make_app
from tests.api.memory_node import MemoryNode


class SlowWrites:
    """An app with a write that lasts until the test releases it."""

    def __init__(self) -> None:
        self.started, self.release, self.ended = trio.Event(), trio.Event(), trio.Event()
        self.running = self.finished = 0
        self.app = make_app(MemoryNode())
        add_routes(self.app, [("/slow", POST, self._write)])

    async def _write(self, _request) -> Response:
        self.running += 1
        self.started.set()
        try:
            await self.release.wait()
            self.finished += 1
        finally:
            self.running -= 1
            self.ended.set()
        return Response(b"")
