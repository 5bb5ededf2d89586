"""Client-side TLS: loading certificates, and explaining failed handshakes."""

import ssl
from contextlib import suppress
from pathlib import Path
from socket import create_connection, socket

from shoal.client.error import ClientError
from shoal.node.runtime.sockets import tls_context
from shoal.node.storage.http_url import CERTIFICATE_FILE_NAME
from shoal.node.storage.pem_file import BUNDLE_SIZE_MAX, BadPem, read_certificates, read_private_key

PEEK_TIMEOUT_S = 2.0
"""For the handshake that only tests whether a port speaks TLS."""

_FIRST_RECORD_TYPES = (b"\x15", b"\x16")
"""A TLS server begins with an alert or a handshake record (RFC 8446, section 5.1)."""
_UNKNOWN_ISSUER = frozenset({2, 18, 19, 20, 21, 27})
"""X509_V_ERR_*: no issuer found, self-signed, or not trusted."""
_NOT_YET = 9
_EXPIRED = 10
_UNTRUSTED = 27
_WRONG_NAME = frozenset({62, 64})
_ASKS_FOR_CERTIFICATE = "requires a client certificate: pass one with --client-cert FILE or SHOAL_CLIENT_CERT"
_REFUSALS = {
    "CERTIFICATE_REQUIRED": _ASKS_FOR_CERTIFICATE,
    "UNKNOWN_CA": "rejected the client certificate: it is signed by a CA that the agent does not trust",
    "CERTIFICATE_EXPIRED": "rejected the client certificate: it has expired or is not valid yet",
    "PROTOCOL_VERSION": "requires a newer TLS version than this machine supports",
}
"""Keyed by the TLS alert that the server sent."""


def trust(ca_file: Path | None, client_cert: Path | None = None, client_key: Path | None = None) -> ssl.SSLContext:
    """Return a context that trusts only the CAs in `ca_file`, or the system's CAs if that is None.

    Raises:
        ClientError: if a file is unreadable or invalid. The message names the corresponding option.
    """
    try:
        context = tls_context(authorities=None if ca_file is None else read_certificates(ca_file, BUNDLE_SIZE_MAX))
    except BadPem as error:
        raise ClientError(f"--ca-file: {error}") from None
    except ssl.SSLError, ValueError:
        raise ClientError(f"--ca-file: a certificate in {ca_file} is malformed") from None
    return _add_client_certificate(context, client_cert, client_key)


def pin(certificate: str, client_cert: Path | None, client_key: Path | None) -> ssl.SSLContext:
    """Return a context whose only trust anchor is a server's own certificate, whatever its issuer and names.

    OpenSSL still checks the validity period. Call `check_pin` after the handshake, in place of the host name check.
    """
    try:
        context = tls_context(authorities=ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(certificate)))
    except ssl.SSLError, ValueError:
        raise ClientError(
            f"{CERTIFICATE_FILE_NAME} in the agent's data directory is damaged: send the agent SIGHUP to rewrite it, "
            "or pass --ca-file FILE"
        ) from None
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return _add_client_certificate(context, client_cert, client_key)


def check_pin(connection: ssl.SSLSocket, certificate: str) -> None:
    """Reject a certificate that was merely signed by the pinned one, which is possible if that is also a CA."""
    if connection.getpeercert(binary_form=True) != ssl.PEM_cert_to_DER_cert(certificate):
        error = ssl.SSLCertVerificationError("the certificate is not the pinned one")
        error.verify_code = _UNTRUSTED
        raise error


def explain_pin(url: str, error: ssl.SSLCertVerificationError) -> str:
    """Return why a server failed verification against the local agent's certificate."""
    if error.verify_code not in _UNKNOWN_ISSUER:
        return explain_handshake(url, error)
    return (
        f"the certificate of {url} is not the one in {CERTIFICATE_FILE_NAME} in the agent's data directory: "
        "check which program is listening there, or pass --ca-file FILE"
    )


def _add_client_certificate(context: ssl.SSLContext, certificate: Path | None, key: Path | None) -> ssl.SSLContext:
    if certificate is None:
        if key is not None:
            raise ClientError("--client-key requires --client-cert")
        return context
    key = key or certificate
    option = "--client-cert"
    try:
        read_certificates(certificate)
        option = "--client-key"
        read_private_key(key)
        context.load_cert_chain(certificate, key)
    except BadPem as error:
        raise ClientError(f"{option}: {error}") from None
    except (OSError, ValueError) as error:  # ssl.SSLError is an OSError
        if isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH":
            raise ClientError(f"--client-key: the key in {key} does not match {certificate}") from None
        raise ClientError(f"--client-cert: {certificate} or its key {key} is malformed") from None
    return context


def explain_handshake(url: str, error: ssl.SSLError, *, has_certificate: bool = False) -> str:
    """Return why a handshake with the server at a URL failed, and what to do."""
    if not isinstance(error, ssl.SSLCertVerificationError):
        return f"{url} {_explain_alert(error, has_certificate=has_certificate)}"
    code = error.verify_code
    if code in _UNKNOWN_ISSUER:
        return (
            f"the certificate of {url} is signed by an untrusted CA: pass the CA certificate with --ca-file FILE or "
            "SHOAL_CA_FILE"
        )
    if code in _WRONG_NAME:
        return f"the certificate of {url} does not match the host name: connect with a name that it lists"
    reason = {_EXPIRED: "has expired", _NOT_YET: "is not valid yet"}.get(
        code, f"failed verification: {error.verify_message}"
    )
    return f"the certificate of {url} {reason}"


def _explain_alert(error: ssl.SSLError, *, has_certificate: bool) -> str:
    """Explain a failed handshake, by the server's TLS alert if it sent one."""
    if isinstance(error, ssl.SSLEOFError):
        return "closed the connection during the TLS handshake: check the port, and that the agent has its certificate"
    reason = error.reason or "UNKNOWN_ERROR"
    if reason == "TLSV1_UNRECOGNIZED_NAME":  # an alert, although OpenSSL's name does not say so
        return "has no certificate for this address: connect with a name that it serves"
    _, is_alert, alert = reason.partition("ALERT_")
    if not is_alert:
        return f"failed the TLS handshake: {reason.replace('_', ' ').lower()}"
    if not has_certificate and alert == "HANDSHAKE_FAILURE":  # TLS 1.2 has no specific alert for this
        return _ASKS_FOR_CERTIFICATE
    what = "the client certificate" if has_certificate else "the TLS handshake"
    return _REFUSALS.get(alert, f"rejected {what}: {alert.replace('_', ' ').lower()}")


def speaks_tls(host: str, port: int) -> bool | None:
    """Return whether a server responds to a handshake in TLS, or None if it does not respond."""
    try:
        with create_connection((host, port), PEEK_TIMEOUT_S) as connection:
            return responds_with_tls(connection)
    except OSError, ValueError:
        return None


def responds_with_tls(connection: socket) -> bool:
    """Begin a handshake, and return whether the response is TLS. A plain HTTP server responds with an error in text.

    Raises:
        OSError: if there is no response, which proves neither.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the default context would load the system's CAs for nothing
    context.check_hostname = False
    client_hello = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), client_hello).do_handshake()
    connection.sendall(client_hello.read())
    first_byte = connection.recv(1)
    if not first_byte:
        raise ConnectionAbortedError
    return first_byte in _FIRST_RECORD_TYPES
