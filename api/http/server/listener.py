"""Binds the listening socket and loads its TLS files."""

import ssl
from collections.abc import Callable

import msgspec

from shoal.api.facade.client_memory import ClientMemory
from shoal.api.http.request import Request
from shoal.api.http.server.connection_limit import CONNECTIONS_MAX
from shoal.node.runtime.endpoint import Endpoint
from shoal.node.runtime.sockets import describe_bind_error, listen_tcp, tls_context
from shoal.node.runtime.supervisor import Supervisor
from shoal.protocol.address import Address, is_loopback
from shoal.protocol.error import InvalidRequest


class TlsSlot(msgspec.Struct):
    """How new connections are secured. A reload or a renewal replaces the context; open connections keep theirs."""

    context: ssl.SSLContext
    loopback_plaintext: bool = False
    """Whether a client with a loopback address may also use plain HTTP."""
    is_trusted: Callable[[], bool] = lambda: True
    """Whether other hosts can verify the certificate. While they cannot, only loopback clients are served."""


class ListenConfig(msgspec.Struct, frozen=True):
    """Where to listen and how."""

    address: Address
    """An IP address; port 0 selects any free port."""
    tls: TlsSlot | None = None
    beyond_loopback: bool = False
    """Whether a non-loopback address is allowed, which requires access control or an explicit flag."""
    connections_max: int = CONNECTIONS_MAX
    """Lowered if the process may not open that many files."""
    uses_hypercorn: bool = False
    shares_port: bool = False
    """Whether another listener has the same port number, in which case `::` leaves IPv4 to it."""
    inherited: Endpoint | None = None
    """The sockets that a service manager has opened for `address`."""
    supervisor: Supervisor = msgspec.field(default_factory=Supervisor)
    memory: ClientMemory = msgspec.field(default_factory=ClientMemory)
    has_token: Callable[[Request], bool] = lambda _: False
    """Whether a request carries a valid token, which gives its connection precedence under load."""


def load_tls(
    certificate_file: str,
    key_file: str,
    client_ca_file: str | None = None,
    version_min: ssl.TLSVersion | None = None,
    *,
    offers_http2: bool = False,
) -> ssl.SSLContext:
    """Read a certificate chain and its key.

    `version_min` defaults to TLS 1.2.

    With `client_ca_file`, clients must present a certificate issued by one of its CAs.

    Raises:
        InvalidRequest: a file cannot be read, or is malformed.
    """
    try:
        context = tls_context(is_server=True)
        context.minimum_version = version_min or ssl.TLSVersion.TLSv1_2
        context.load_cert_chain(certificate_file, key_file)
        context.set_alpn_protocols(["h2", "http/1.1"] if offers_http2 else ["http/1.1"])
    except (OSError, ValueError) as error:  # ssl.SSLError is an OSError
        if isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH":
            reason = "the key does not belong to the certificate"
        else:
            reason = error.strerror or str(error) if isinstance(error, OSError) else str(error)
        raise InvalidRequest(f"TLS cannot use {certificate_file} with {key_file}: {reason}") from None
    if client_ca_file is not None:
        context.verify_mode = ssl.CERT_REQUIRED
        try:
            context.load_verify_locations(client_ca_file)
        except OSError:
            raise InvalidRequest(f"TLS cannot use {client_ca_file}: a certificate in it is damaged") from None
    return context


def check_exposure(address: Address, beyond_loopback: bool) -> None:
    """Check that an address is on loopback, unless others are allowed.

    Raises:
        InvalidRequest: it is not.
    """
    if not is_loopback(address.host) and not beyond_loopback:
        raise InvalidRequest(
            f"HTTP will not listen on {address}, where anyone who can reach it could control this node: "
            "use a loopback address, require tokens with --acl, or allow it with --http-allow-open"
        )


def listen(config: ListenConfig) -> Endpoint:
    """Return the listening sockets.

    Raises:
        InvalidRequest: the port is in use or reserved, or the address is not allowed; nothing is left open.
    """
    address = config.address
    check_exposure(address, config.beyond_loopback)
    try:
        return config.inherited or Endpoint.of(listen_tcp(address, ipv6_only=config.shares_port), address)
    except OSError as error:
        raise InvalidRequest(describe_bind_error(error, address, "HTTP")) from None
