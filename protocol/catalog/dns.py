"""The names and tags in the catalog that have a special meaning in DNS."""

from collections.abc import Mapping
from typing import Final

from shoal.protocol.address import pack_host

AGENT_SERVICE: Final = "shoal"
METRICS_ID: Final = "shoal-metrics"
"""The instance of `AGENT_SERVICE` that an agent registers to offer its metrics, at its HTTP port."""
GOSSIP_TAG: Final = "gossip"
"""This tag of `AGENT_SERVICE` resolves to every member's gossip port."""
LAN_TAGS: Final = {"lan_ipv6": 16, "lan_ipv4": 4}
"""The tagged addresses that DNS serves, in Consul's order of preference, with their packed sizes."""


def lan_addresses(tagged: Mapping[str, str]) -> dict[int, bytes]:
    """Return the valid addresses among `LAN_TAGS`, packed and keyed by their size."""
    packed = ((size, pack_host(tagged[tag])) for tag, size in LAN_TAGS.items() if tag in tagged)
    return {size: address for size, address in packed if len(address) == size}
