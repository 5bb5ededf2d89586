"""The certificate of the HTTP listeners: a configured one, reloaded on SIGHUP, or one from the cluster's CA."""

import logging
import ssl
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import trio

from shoal.api.facade import Facade
from shoal.api.http.server import ListenFailed, TlsSlot, load_tls
from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError, reported_at
from shoal.node.runtime.scheduler import cancel_when
from shoal.node.storage.credential import locate_secret
from shoal.node.storage.pem_file import BUNDLE_SIZE_MAX, BadPem, first_certificate, read_certificates, read_own_key
from shoal.node.tls.authority import read_ca_certificate
from shoal.node.tls.validity import Validity
from shoal.protocol.address import Address
lazy from shoal.node.tls.chain import chain_periods
lazy from shoal.node.tls.renewal import Renewal

VERSIONS = {"1.2": ssl.TLSVersion.TLSv1_2, "1.3": ssl.TLSVersion.TLSv1_3}

OnCertificate = Callable[[str | None], None]
"""Receives the certificate that the listeners serve, as PEM, whenever it changes."""

_log = logging.getLogger("shoal.tls")


class ConfiguredTls:
    """Serves the certificate in `http_tls_cert`. Without one, `slot` is None and the listeners serve plain HTTP."""

    def __init__(self, facade: Facade, config: Config, on_certificate: OnCertificate) -> None:
        config.check_client_ca()
        self._facade = facade
        self._on_certificate = on_certificate
        context = open_tls(config)
        self.slot = None if context is None else TlsSlot(context, config.loopback_plaintext)
        facade.certificate_periods = certificate_periods(config)
        on_certificate(leaf_certificate(config))

    def prepare(self, fresh: Config) -> Callable[[], None]:
        """Load a reloaded configuration's files or raise `ConfigError`, and return a function that switches to them."""
        context = reopen_tls(fresh)
        certificate = leaf_certificate(fresh)
        periods = certificate_periods(fresh)

        def apply() -> None:
            if self.slot is not None and context is not None:
                self.slot.context = context
                self._facade.certificate_periods = periods
                self._on_certificate(certificate)

        return apply


class AutomaticTls:
    """Serves this host's certificate from the cluster's CA, and each renewed one."""

    def __init__(self, renewal: Renewal, config: Config, on_certificate: OnCertificate) -> None:
        self._renewal = renewal
        self._config = config
        self._on_certificate = on_certificate
        self.slot = TlsSlot(self._load(config), config.loopback_plaintext, lambda: renewal.is_trusted)
        renewal.on_change = self._on_renewed
        on_certificate(renewal.current.pem)

    async def run(self, listeners: Sequence[Address], offered_host: str, shutdown: trio.Event) -> None:
        """Renew the certificate until the listeners shut down."""
        self._renewal.cover(listeners, offered_host)
        async with cancel_when(shutdown.wait):
            await self._renewal.run()

    def prepare(self, fresh: Config) -> Callable[[], None]:
        """Like `ConfiguredTls.prepare`. Only the client CAs and the minimum version can change without a restart."""
        if not fresh.uses_automatic_tls:
            open_tls(fresh)  # reports a bad file now, instead of at the restart
            return lambda: None
        self._load(fresh)

        def apply() -> None:
            self._config = fresh
            self._on_renewed()  # the certificate may have been renewed since it was loaded above

        return apply

    def _load(self, config: Config) -> ssl.SSLContext:
        return _load_context(config, self._renewal.path, self._renewal.path)

    def _on_renewed(self) -> None:
        try:
            self.slot.context = self._load(self._config)
        except ConfigError as error:
            _log.error("cannot serve the renewed certificate: %s; fix that, and run `shoal reload`", error)
            return
        self._on_certificate(self._renewal.current.pem)


def open_tls(config: Config) -> ssl.SSLContext | None:
    """Check the configured TLS files, and load `http_tls_cert` with its key. Return None if that is not set.

    Raises:
        ConfigError: a file cannot be used. The message names it.
    """
    read_ca_certificate(config)
    certificate = config.http_tls_cert
    key = config.http_tls_key
    if certificate is None or key is None:
        _check_client_authorities(config)
        return None
    with reported_at("http_tls_cert"):
        read_certificates(certificate)
    with reported_at("http_tls_key"):
        key = locate_secret(key)
        read_own_key(key)
    return _load_context(config, certificate, key)


def _load_context(config: Config, certificate: Path, key: Path) -> ssl.SSLContext:
    _check_client_authorities(config)
    authorities = config.http_tls_client_ca
    try:
        return load_tls(
            str(certificate),
            str(key),
            None if authorities is None else str(authorities),
            VERSIONS[config.http_tls_min_version],
            offers_http2=config.http_server == "hypercorn",
        )
    except ListenFailed as error:
        raise ConfigError(str(error)) from None


def _check_client_authorities(config: Config) -> None:
    if config.http_tls_client_ca is not None:
        with reported_at("http_tls_client_ca"):
            read_certificates(config.http_tls_client_ca, BUNDLE_SIZE_MAX)


def reopen_tls(config: Config) -> ssl.SSLContext | None:
    """Like `open_tls`, for a reload. The error says so if only a restart can read a new key."""
    key = config.http_tls_key
    with reported_at("http_tls_key"):
        is_copy = key is not None and locate_secret(key) != key
    try:
        return open_tls(config)
    except ConfigError as error:
        if not is_copy:
            raise
        raise ConfigError(
            f"{error}; systemd copies {key} only when the service starts, so to use a new key, "
            "run `systemctl restart shoal`"
        ) from None


def leaf_certificate(config: Config) -> str | None:
    """Return the server's own certificate as PEM, without the chain or key in the same file. None if TLS is off.

    Raises:
        ConfigError: the file cannot be used.
    """
    if config.http_tls_cert is None:
        return None
    with reported_at("http_tls_cert"):
        return first_certificate(read_certificates(config.http_tls_cert)) or None


def certificate_periods(config: Config) -> list[Validity]:
    """Return the periods in which clients accept the configured chain. Empty if TLS is off.

    Raises:
        ConfigError: the file cannot be used.
    """
    if config.http_tls_cert is None:
        return []
    with reported_at("http_tls_cert"):
        periods = chain_periods(read_certificates(config.http_tls_cert), _known_authorities(config))
    if not periods:
        _log.warning("the certificate in %s is malformed, so its expiry is not monitored", config.http_tls_cert)
    return periods


def _known_authorities(config: Config) -> str:
    """Return the system's CAs and the configured ones, as PEM."""
    bundles = [config.inherited_ca or ""]
    for file in (ssl.get_default_verify_paths().cafile, config.http_tls_ca, config.http_tls_client_ca):
        if file is not None:
            with suppress(BadPem):  # the listeners don't need the system's file, and `open_tls` checks the others
                bundles.append(read_certificates(Path(file), BUNDLE_SIZE_MAX))
    return "\n".join(bundles)
