"""The capture finds a token that is sent in cleartext. The guides' tests would otherwise pass whatever happened."""

import shutil
import sys

import pytest

from shoal.simulations.processes.network import NamespaceNetwork, address_of, why_not
from tests.deploy.capture import capture
from tests.support.programs import run

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

SEND = """
import socket, sys
sent = {1001: [b"a split-", b"secret"], 1002: [b"GET / HTTP/1.1\\r\\nAuthorization: x"], 1003: [b"harmless"]}
for port, pieces in sent.items():
    with socket.create_server((sys.argv[1], port)) as server, socket.create_connection((sys.argv[1], port)) as client:
        accepted, _ = server.accept()
        for piece in pieces:
            client.sendall(piece)
            accepted.recv(100)
"""


def test_finds_a_secret_across_segments_and_any_token_header(tmp_path):
    if reason := why_not() or (shutil.which("tcpdump") is None and "tcpdump is not installed"):
        pytest.skip(reason)
    network = NamespaceNetwork(1)
    try:
        with capture(network.launcher(1), tmp_path / "sent.pcap") as traffic:
            run(*network.launcher(1), sys.executable, "-c", SEND, address_of(1), check=True)
    finally:
        network.take_down()
    assert [flow.target_port for flow in traffic.leaks("split-secret\n")] == [1001, 1002]
    assert traffic.clients(1003) == {address_of(1)}
    assert traffic.tls_clients(1003) == set()
