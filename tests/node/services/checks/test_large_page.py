"""An HTTP check reads a page to its end, because the server would see an earlier close as a reset."""

import pytest
import trio
from trio.testing import MemoryReceiveStream, MemorySendStream

from shoal.node.services.checks.http import check_http
from shoal.node.transport.http import fetch
from shoal.protocol.catalog.check import CheckStatus
from tests.node.services.checks.sample import definition, serving

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


def _chunks(size, count):
    return b"%x\r\n%b\r\n" % (size, b"x" * size) * count


@pytest.mark.slow
@pytest.mark.parametrize("size", [185_000, 3_000_000])
@pytest.mark.parametrize("framing", ["length", "chunked", "close"])
async def test_page_is_read_to_its_end(size, framing):
    response = {
        "length": b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%bend" % (size + 3, b"x" * size),
        "chunked": CHUNKED + _chunks(2_048, size // 2_048) + b"3\r\nend\r\n0\r\n\r\n",
        "close": b"HTTP/1.0 200 OK\r\n\r\n%bend" % (b"x" * size),
    }[framing]
    closed_cleanly = trio.Event()

    async def answer(stream, _head):
        await stream.send_all(response)
        await stream.send_eof()
        await stream.receive_some()  # raises after a reset
        closed_cleanly.set()

    async with serving(answer) as server:
        result = await check_http(definition(http=server.url()))
        assert result.output.endswith("xend")
        with trio.fail_after(10):
            await closed_cleanly.wait()
    assert result.status is CheckStatus.PASSING


class _Endless:
    """Replaces `dial`. The path /endless has a body that never ends, and any other has a page of 185 kB."""

    def __init__(self, status_line, chunk_size):
        self._head = CHUNKED.replace(b"200 OK", status_line)
        self._chunks_per_read = 16_000 // (chunk_size + 5)
        self._data = _chunks(chunk_size, self._chunks_per_read)
        self.chunk_count = 0

    async def dial(self, _address):
        request = MemorySendStream()

        async def refill():
            if sent := request._outgoing._data:
                page = CHUNKED + _chunks(2_048, 90) + b"3\r\nend\r\n0\r\n\r\n"
                response.put_data(self._head if b"/endless" in sent else page)
                sent.clear()
            elif not response._incoming._data:
                response.put_data(self._data)
                self.chunk_count += self._chunks_per_read

        response = MemoryReceiveStream(refill)
        return trio.StapledStream(request, response)


@pytest.mark.slow
@pytest.mark.parametrize(("chunk_size", "chunks_max"), [(1, 40_000), (15_000, 2_000)])
@pytest.mark.parametrize(("line", "status"), [(b"200 OK", CheckStatus.PASSING), (b"503 No", CheckStatus.CRITICAL)])
async def test_endless_bodies_share_a_rate_limit(autojump_clock, monkeypatch, chunk_size, chunks_max, line, status):
    """They end at the timeout with their status, and do not hold up an ordinary page."""
    server = _Endless(line, chunk_size)
    monkeypatch.setattr(fetch, "dial", server.dial)
    results = []

    async def check_endless():
        results.append(await check_http(definition(http="http://127.0.0.1/endless", timeout_s=1.0)))

    async with trio.open_nursery() as nursery:
        for _ in range(8):
            nursery.start_soon(check_endless)
        await trio.sleep(0.5)
        assert (await check_http(definition(http="http://127.0.0.1/"))).output.endswith("xend")
        assert trio.current_time() == 0.5
    assert trio.current_time() == 1.0
    assert {result.status for result in results} == {status}
    assert all(len(result.output) < 4_200 for result in results)
    assert server.chunk_count < chunks_max
