"""The URL at which commands and scripts on this machine reach the agent."""

import logging
from contextlib import AbstractContextManager
from ipaddress import ip_address
from pathlib import Path

from shoal.node.config.config import Config
from shoal.node.storage.http_url import local_url, publish_certificate, publish_url
from shoal.node.transport.resolver import local_listener
from shoal.protocol.address import Address, is_loopback

_log = logging.getLogger("shoal.agent")


def url_for_commands(config: Config, listener: Address | None) -> str | None:
    """Return a listener's URL. It is plain HTTP where that is allowed, so that curl and browsers work too."""
    address = local_listener(listener)
    if address is None:
        return None
    is_on_loopback = is_loopback(address.host) or ip_address(address.host).is_unspecified
    allows_plaintext = config.loopback_plaintext and is_on_loopback
    return local_url(address, is_tls=config.uses_tls and not allows_plaintext)


class ListenerRecord:
    """Tells local commands, through the data directory, where the HTTP listener is and which certificate to expect."""

    def __init__(self, data_dir: Path) -> None:
        self._data_dir = data_dir
        self._url: str | None = None
        self._certificate: str | None = None

    def publish(self, url: str | None) -> AbstractContextManager[None]:
        """Keep the record for the duration of a block, which must end before the data directory is unlocked."""
        self._url = url
        self.set_certificate(self._certificate)  # first, so that a command that finds the URL finds both
        return publish_url(self._data_dir, url)

    def set_certificate(self, certificate: str | None) -> None:
        """Record the certificate that is being served. Nothing is written before `publish`."""
        self._certificate = certificate
        if self._url is not None and certificate is not None:
            try:
                publish_certificate(self._data_dir, self._url, certificate)
            except OSError as error:
                _log.warning("cannot record the TLS certificate, so local commands may need --ca-file: %s", error)
