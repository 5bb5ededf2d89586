"""What the network between this node and another member does to datagrams."""

from enum import StrEnum


class PathCondition(StrEnum):
    """The result of the latest check of a path. Checks make a round trip, so the fault may be in either direction."""

    OK = "ok"
    """No fault is known."""
    SMALL_MTU = "small_mtu"
    """Small datagrams get through, but full-size ones are dropped."""
    TCP_ONLY = "tcp_only"
    """The member is reachable over TCP, but no datagrams get through."""
