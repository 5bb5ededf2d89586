"""The kernel's counters of a cluster's network."""

from shoal.benchmarks.process_cost import Carried, parse_bound_ports, parse_carried

DEV = """Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo frame compressed multicast
    lo:   51234     301    0    0    0     0          0         0    51234     301    0    0    0     0       0          0
  eth0:       9       9    0    0    0     0          0         0        9       9    0    0    0     0       0          0
"""  # noqa: E501 - as the kernel writes it
UDP = """   sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref
  241: 0100007F:4E22 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 12345 2
  243: 00000000:0035 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 12346 2
"""


def test_loopback_traffic_counts_only_received_packets() -> None:
    assert parse_carried(DEV) == Carried(packet_count=301, byte_count=51234)
    assert parse_carried("") == Carried(0, 0)


def test_bound_ports_of_any_address() -> None:
    """Bound ports are found at any address; the kernel writes them in hexadecimal digits."""
    assert parse_bound_ports(UDP) == {20002, 53}
