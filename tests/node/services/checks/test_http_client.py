"""Responses that are split into as many chunks as possible."""

from math import inf

import pytest
import trio
from trio.testing import memory_stream_pair

from shoal.node.transport.http.client import HttpClient, encode_request
from tests.support.rounds import counting_rounds

CHECKS, CHUNKS = 8, 50


@pytest.mark.parametrize(("round_s", "is_one_a_round"), [(-1.0, True), (inf, False)])
async def test_tiny_chunks_do_not_starve_other_tasks(round_s: float, is_one_a_round: bool) -> None:
    """Without throttling, 128 checks that receive one-byte chunks stall gossip for seconds."""
    answer = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n" + b"1\r\na\r\n" * CHUNKS + b"0\r\n\r\n"

    async def check() -> None:
        own, service = memory_stream_pair()
        await service.send_all(answer)
        client = HttpClient(own)
        await client.request(encode_request("GET", "/", [("Host", "x")]))
        await client.read_body(rounds.note)

    with counting_rounds(round_s) as rounds:
        async with trio.open_nursery() as nursery:
            for _ in range(CHECKS):
                nursery.start_soon(check)
    assert rounds.counts.total() == CHECKS * CHUNKS
    assert (rounds.most == 1) == is_one_a_round
