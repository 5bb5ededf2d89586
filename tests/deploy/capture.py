"""Records a network namespace's traffic with tcpdump, to show that no token crosses it in cleartext.

    with capture(["nsenter", "--target", pid, "--net"], tmp_path / "guide.pcap") as traffic:
        ...  # follow the guide
    assert traffic.tls_clients(4646) >= {"10.0.0.9"}
    assert traffic.leaks(admin_token, join_token) == []

A capture in the wrong place has no leaks either, so a test must also assert that it saw the clients which sent tokens.
"""

import re
import signal
import struct
import time
from collections import defaultdict
from contextlib import contextmanager
from ipaddress import ip_address
from socket import IPPROTO_TCP, IPPROTO_UDP
from typing import NamedTuple

from tests.support.polling import wait_until
from tests.support.programs import running

BEYOND_LOOPBACK = "not net 127.0.0.0/8 and not host ::1"
BUFFER_KIB = 65_536
FLUSH_S = 2.0
"""The kernel hands packets to tcpdump once a second."""
TOKEN_HEADER = re.compile(rb"^(authorization|x-(consul|nomad)-token):", re.IGNORECASE | re.MULTILINE)
TLS_HANDSHAKE = b"\x16\x03"
TLS_DATA = b"\x17\x03\x03"

FILE_HEADER_SIZE = 24
RECORD_HEADER = struct.Struct("=8xI4x")
LINK_HEADER_SIZE = 20
"""Of the link type LINUX_SLL2, which starts with the EtherType."""
IPV4, IPV6 = b"\x08\x00", b"\x86\xdd"


class Flow(NamedTuple):
    """One direction of a TCP connection, or of an exchange of UDP datagrams."""

    protocol: int
    source: str
    source_port: int
    target: str
    target_port: int


class Traffic:
    """What a capture saw. It is empty until the capture ends."""

    def __init__(self):
        self.flows: dict[Flow, bytes] = {}

    def leaks(self, *secrets):
        """Return the flows that have one of the secrets, or any HTTP header that carries a token."""
        assert self.flows, "the capture saw no traffic"
        wanted = [secret.strip().encode() for secret in secrets]
        return [
            flow
            for flow, data in self.flows.items()
            if TOKEN_HEADER.search(data) or any(secret in data for secret in wanted)
        ]

    def clients(self, port, containing=b""):
        """Return the addresses that sent data to a port, over TCP or UDP."""
        return {flow.source for flow, data in self.flows.items() if flow.target_port == port and containing in data}

    def tls_clients(self, port):
        """Return the addresses that began a TLS handshake with a port, and went on to send encrypted data."""
        return {
            flow.source
            for flow, data in self.flows.items()
            if flow.target_port == port and data.startswith(TLS_HANDSHAKE) and TLS_DATA in data
        }


@contextmanager
def capture(launcher, file, selection=BEYOND_LOOPBACK):
    """Record all interfaces of a namespace for the duration of a block, and fail if a packet was missed.

    Args:
        launcher: a command prefix that enters only the network namespace, and does not fork.
        file: receives the packets, which `tcpdump -r` can show after a failure.
        selection: a tcpdump filter.
    """
    options = ("-i", "any", "-y", "LINUX_SLL2", "-n", "-B", BUFFER_KIB, "-Z", "root", "-w", file)
    command = [str(word) for word in (*launcher, "tcpdump", *options, selection)]
    log = file.with_suffix(".log")
    traffic = Traffic()
    with running(command, log=log) as tcpdump:
        wait_until("tcpdump starts", lambda: "listening on" in log.read_text() or tcpdump.poll() is not None)
        assert tcpdump.poll() is None, log.read_text()
        yield traffic
        time.sleep(FLUSH_S)
        assert tcpdump.poll() is None, log.read_text()
        tcpdump.send_signal(signal.SIGINT)
        tcpdump.wait(timeout=60)
    assert "\n0 packets dropped by kernel" in log.read_text(), log.read_text()
    traffic.flows = _read_flows(file.read_bytes())


def _read_flows(pcap):
    """Join the payloads of each flow, because a token can span two segments.

    A forwarded packet is recorded on each interface that it crosses, so repeats are dropped.
    """
    payloads = defaultdict(dict)
    for protocol, source, target, segment in _read_packets(pcap):
        if protocol == IPPROTO_TCP:
            sequence, payload = segment[4:8], segment[(segment[12] >> 4) * 4 :]
        elif protocol == IPPROTO_UDP:
            sequence, payload = b"", segment[8:]
        else:
            continue
        if payload:
            source_port, target_port = struct.unpack_from("!HH", segment)
            flow = Flow(protocol, str(ip_address(source)), source_port, str(ip_address(target)), target_port)
            payloads[flow][sequence, payload] = payload
    return {flow: b"".join(pieces.values()) for flow, pieces in payloads.items()}


def _read_packets(pcap):
    """Yield the protocol, the two addresses and the payload of each IP packet."""
    offset = FILE_HEADER_SIZE
    while offset < len(pcap):
        (size,) = RECORD_HEADER.unpack_from(pcap, offset)
        offset += RECORD_HEADER.size
        frame = pcap[offset : offset + size]
        offset += size
        packet = frame[LINK_HEADER_SIZE:]
        if frame.startswith(IPV4):
            yield packet[9], packet[12:16], packet[16:20], packet[(packet[0] & 15) * 4 :]
        elif frame.startswith(IPV6):
            yield packet[6], packet[8:24], packet[24:40], packet[40:]
