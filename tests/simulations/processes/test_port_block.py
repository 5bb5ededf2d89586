"""Allocating agents' ports from a per-process block."""

import socket
import sys

import pytest

from shoal.simulations.processes import port_block
from shoal.simulations.processes.network import NamespaceNetwork, inside, why_not
from shoal.simulations.processes.port_block import BLOCK_PORTS, free_port
from tests.support.programs import run

LINUX = pytest.mark.skipif(sys.platform != "linux", reason="elsewhere blocks are not locked")


def test_ports_are_reused_round_robin() -> None:
    first = free_port()
    others = [free_port() for _ in range(BLOCK_PORTS // 2)]
    assert first not in others
    assert len(set(others)) == len(others)


@pytest.mark.parametrize("kind", [socket.SOCK_DGRAM, socket.SOCK_STREAM])
def test_ports_in_use_are_skipped(kind: socket.SocketKind) -> None:
    with socket.socket(socket.AF_INET, kind) as holder:
        taken = free_port() + 1
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)  # it may be in TIME_WAIT
        holder.bind(("127.0.0.1", taken))
        if kind == socket.SOCK_STREAM:
            holder.listen()
        assert taken not in [free_port() for _ in range(3)]


@pytest.mark.end_to_end
@LINUX
def test_concurrent_processes_get_different_blocks() -> None:
    own = free_port()
    code = "from shoal.simulations.processes.port_block import free_port; print(free_port())"
    other = int(run(sys.executable, "-c", code, check=True).stdout)
    first = port_block.FIRST_PORT
    assert (own - first) // BLOCK_PORTS != (other - first) // BLOCK_PORTS


@pytest.mark.skipif(bool(WHY_NO_NETWORK := why_not()), reason=WHY_NO_NETWORK)
def test_blocks_are_reserved_per_network_namespace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port_block, "_held", {})
    network = NamespaceNetwork(1)
    try:
        with inside(network.hosts[0]):
            there = free_port()
        here = free_port()
    finally:
        network.take_down()
    assert (there - port_block.FIRST_PORT) // BLOCK_PORTS == 0
    assert len(port_block._held) == 2
    assert here - port_block.FIRST_PORT >= 0


@LINUX
def test_running_out_of_blocks_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    free_port()
    monkeypatch.setattr(port_block, "_held", {})
    monkeypatch.setattr(port_block, "BLOCKS_MAX", 0)
    with pytest.raises(OSError, match="all 0 blocks of ports are taken by other runs"):
        free_port()
