"""Two nodes between which TCP works and UDP does not: both log it, by name."""

import socket
from functools import partial
from pathlib import Path

import pytest
import trio

from shoal.node.config.config import Config
from shoal.node.node import Node
from shoal.node.startup import bring_up
from shoal.protocol.address import Address
from shoal.simulations.processes.port_block import free_port
from tests.support.polling import until

SAID_WITHIN_S = 20.0
"""Real seconds; the warnings take some two."""


async def _forward(port: int, stream: trio.SocketStream) -> None:
    """Forward a connection in both directions."""

    async def carry(source: trio.SocketStream, to: trio.SocketStream) -> None:
        async for data in source:
            await to.send_all(data)
        await to.send_eof()

    try:
        async with await trio.open_tcp_stream("127.0.0.1", port) as onward, trio.open_nursery() as nursery:
            nursery.start_soon(carry, stream, onward)
            nursery.start_soon(carry, onward, stream)
    except* OSError, trio.BrokenResourceError:
        pass


def _blocked(node: Node, other: Node) -> str:
    return f"{other.config.name} responds only over TCP: allow UDP between {other.address} and {node.address}"


@pytest.mark.slow
async def test_blocked_datagrams_are_logged_on_both_sides(
    tmp_path: Path, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    config = Config.local(name="n1", data_dir=tmp_path / "n1", bind="127.0.0.1:0")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as deaf:
        address = Address("127.0.0.1", free_port())  # by TCP, too, which a port that the system gave need not be
        deaf.bind(address)
        async with bring_up(config) as first:
            key_file = config.data_dir / "cluster.key"
            async with bring_up(
                config.replace(name="n2", data_dir=tmp_path / "n2", key_file=key_file, advertise=str(address))
            ) as second:
                carry = partial(_forward, second.driver.datagrams.address.port)
                await nursery.start(partial(trio.serve_tcp, carry, address.port, host=address.host))
                (attempt,) = await second.join([str(first.address)])
                assert attempt.joined, attempt.reason
                await until(
                    lambda: _blocked(first, second) in caplog.text and _blocked(second, first) in caplog.text,
                    SAID_WITHIN_S,
                )
                assert first.engine.counters.datagrams_blocked == second.engine.counters.datagrams_blocked == 1
                assert [member.is_live for member in first.members()] == [True, True]
