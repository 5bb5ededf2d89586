"""Ports for agents: free ones, this process's own, and the same again only after all others."""

import socket
import subprocess
import sys

import pytest

from shoal.simulations.processes import port_block
from shoal.simulations.processes.network import NamespaceNetwork, inside, why_not
from shoal.simulations.processes.port_block import BLOCK_PORTS, free_port

LINUX = pytest.mark.skipif(sys.platform != "linux", reason="elsewhere blocks are not locked")


def test_port_comes_round_again_after_all_others() -> None:
    """A port is returned again only after all others of the block, but for those in use."""
    first = free_port()
    others = [free_port() for _ in range(BLOCK_PORTS // 2)]
    assert first not in others
    assert len(set(others)) == len(others)


@pytest.mark.parametrize("kind", [socket.SOCK_DGRAM, socket.SOCK_STREAM])
def test_port_that_somebody_has_is_passed_by(kind: socket.SocketKind) -> None:
    """A port that is in use, by UDP or by TCP, is left out."""
    with socket.socket(socket.AF_INET, kind) as holder:
        taken = free_port() + 1
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)  # it may be in TIME_WAIT
        holder.bind(("127.0.0.1", taken))
        if kind == socket.SOCK_STREAM:
            holder.listen()
        assert taken not in [free_port() for _ in range(3)]


@LINUX
def test_another_process_has_another_block() -> None:
    """Two processes have different blocks of ports, as long as both run."""
    own = free_port()
    code = "from shoal.simulations.processes.port_block import free_port; print(free_port())"
    other = int(subprocess.run([sys.executable, "-c", code], capture_output=True, check=True, text=True).stdout)
    first = port_block.FIRST_PORT
    assert (own - first) // BLOCK_PORTS != (other - first) // BLOCK_PORTS


@pytest.mark.skipif(bool(WHY_NO_NETWORK := why_not()), reason=WHY_NO_NETWORK)
def test_block_of_another_namespace_is_not_taken_for_one_of_here(monkeypatch: pytest.MonkeyPatch) -> None:
    """In another network namespace a process gets another block, whatever blocks are in use here."""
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
def test_more_runs_than_blocks_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """A run beyond the number of blocks is refused in one sentence."""
    free_port()
    monkeypatch.setattr(port_block, "_held", {})
    monkeypatch.setattr(port_block, "BLOCKS_MAX", 0)
    with pytest.raises(OSError, match="all 0 blocks of ports are taken by other runs"):
        free_port()
