"""The URL at which commands and scripts on this machine reach the agent."""

from ipaddress import ip_address

from shoal.node.config.config import Config
from shoal.node.storage.http_url import local_url
from shoal.node.transport.resolver import local_listener
from shoal.protocol.address import Address, is_loopback


def url_for_commands(config: Config, listener: Address | None) -> str | None:
    """Return a listener's URL. It is plain HTTP where that is allowed, so that curl and browsers work too."""
    address = local_listener(listener)
    if address is None:
        return None
    is_on_loopback = is_loopback(address.host) or ip_address(address.host).is_unspecified
    allows_plaintext = config.loopback_plaintext and is_on_loopback
    return local_url(address, is_tls=config.uses_tls and not allows_plaintext)
