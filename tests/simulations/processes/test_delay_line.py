"""A link between two groups of hosts delays real packets."""

import socket
import time
from contextlib import closing

import pytest

from shoal.benchmarks.compare.network import SwitchedNetwork, why_no_switch

ROUND_TRIP_S = 0.15


@pytest.mark.end_to_end
def test_link_delays_each_direction_and_keeps_a_stream_intact():
    if reason := why_no_switch():
        pytest.skip(reason)
    several_frames = bytes(range(256)) * 40
    with closing(SwitchedNetwork(2)) as network:
        network.namespaces.delay([2], ROUND_TRIP_S)
        with network.inside(2):
            server = socket.create_server((network.host(2), 0))
        with network.inside(1):
            near = socket.create_connection(server.getsockname(), timeout=30)
        with server, near, server.accept()[0] as far:
            far.settimeout(30)
            for sender, receiver in ((near, far), (far, near)):
                sent_at = time.monotonic()
                sender.sendall(several_frames)
                with receiver.makefile("rb") as stream:
                    assert stream.read(len(several_frames)) == several_frames
                assert time.monotonic() - sent_at >= ROUND_TRIP_S / 2
