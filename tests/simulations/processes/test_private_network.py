"""A private network carries only its own processes' packets."""

import os
import socket

import pytest

from shoal.benchmarks.process_cost import Carried, read_carried
from shoal.simulations.processes.private_network import CURRENT, PrivateNetwork, why_no_network


@pytest.mark.skipif(bool(why_no_network()), reason="network namespaces need Linux and root")
def test_private_network_counts_only_its_own_traffic() -> None:
    """A 100-byte datagram is one 128-byte packet. The thread's namespace is restored afterward."""
    before = CURRENT.readlink()
    with PrivateNetwork() as network, network.inside():
        assert read_carried(os.getpid()) == Carried(0, 0)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as one, socket.socket(socket.AF_INET, 2) as other:
            one.bind(("127.0.0.1", 0))
            other.sendto(bytes(100), one.getsockname())
            assert len(one.recv(200)) == 100
        assert read_carried(os.getpid()) == Carried(1, 128)
    assert CURRENT.readlink() == before
