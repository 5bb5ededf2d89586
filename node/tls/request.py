"""The query with which a host asks a signer for a certificate.

    request  = msgpack [public key (DER), signature, listeners, signature of the key and the listeners]
    response = msgpack [certificate (PEM), error]

The listeners are further addresses at which the host serves HTTPS, as "host:port" separated by spaces. They and their
signature are optional.

Either the certificate or the error is empty. Later versions may append fields.

The transport already authenticates the member that asks. The signature, by its identity key, shows that the request
comes from the node itself: API clients can send queries in a member's name too, and could otherwise get its certificate
for a key of their own.
"""

from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

from shoal.node.messaging.responding import RESERVED_QUERY_PREFIX
from shoal.protocol.address import Address, parse_address
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.escape import escape, fit_bytes
from shoal.protocol.security.identity import Identity
from shoal.protocol.security.verifier import is_signed
from shoal.protocol.wire.field import expect_any_text, expect_bytes, expect_fields, pack, unpack
from shoal.protocol.wire.statement import SIGNATURE_SIZE

QUERY_NAME: Final = f"{RESERVED_QUERY_PREFIX}shoal_certificate"
PUBLIC_KEY_SIZE: Final = 91
"""A P-256 SubjectPublicKeyInfo."""
FIELDS_MAX: Final = 16
CERTIFICATE_LENGTH_MAX: Final = 32 << 10
ERROR_LENGTH_MAX: Final = 200
LISTENERS_MAX: Final = 8
LISTENERS_LENGTH_MAX: Final = 64 * LISTENERS_MAX

_DOMAIN: Final = b"shoal certificate request 1\x00"


def is_certifiable(listener: Address) -> bool:
    """Return whether a listener's IP address can identify one host."""
    if "%" in listener.host:  # a zone is valid on one machine only, and would reach the signer's resolver as free text
        return False
    address = ip_address(listener.host)
    return not (address.is_unspecified or address.is_link_local or address.is_multicast)


def encode_request(public_key: bytes, identity: Identity, listeners: Sequence[Address] = ()) -> bytes:
    """Return the payload that asks for a certificate for a public key."""
    fields = (public_key, identity.sign(_DOMAIN + public_key))
    if not listeners:
        return pack(fields)
    text = " ".join(map(str, listeners))
    return pack((*fields, text, identity.sign(_DOMAIN + public_key + text.encode())))


def decode_request(payload: bytes, identity_key: bytes) -> tuple[bytes, list[Address]]:
    """Return the public key and the listeners in a request from the member with this identity key.

    Raises:
        MalformedMessage: the request is invalid, or that member did not sign it.
    """
    request = unpack(payload, FIELDS_MAX)
    fields = expect_fields(request, "certificate request", 2)
    public_key = expect_bytes(fields[0], "public key", PUBLIC_KEY_SIZE)
    _check_signature(fields[1], public_key, identity_key)
    match request[2:]:
        case (listed, signature, *_):
            text = expect_any_text(listed, "listeners", LISTENERS_LENGTH_MAX)
            _check_signature(signature, public_key + text.encode(), identity_key)
            return public_key, _parse_listeners(text)
    return public_key, []


def _check_signature(field: object, content: bytes, identity_key: bytes) -> None:
    signature = expect_bytes(field, "signature", SIGNATURE_SIZE)
    if not is_signed(signature, _DOMAIN + content, identity_key):
        raise MalformedMessage("the request is not signed by the member that sent it")


def _parse_listeners(text: str) -> list[Address]:
    try:
        listeners = [parse_address(one) for one in text.split()[:LISTENERS_MAX]]
        return list(filter(is_certifiable, listeners))
    except ValueError:
        raise MalformedMessage("a listener is not an IP address with a port") from None


def encode_response(certificate: str = "", error: str = "") -> bytes:
    """Return the payload that grants or rejects a request."""
    return pack((certificate, fit_bytes(error, ERROR_LENGTH_MAX)))


def decode_response(payload: bytes) -> str:
    """Return the certificate in a response.

    Raises:
        InvalidRequest: the signer rejected the request.
        MalformedMessage: the response is invalid.
    """
    fields = expect_fields(unpack(payload, FIELDS_MAX), "certificate response", 2)
    if error := expect_any_text(fields[1], "error", ERROR_LENGTH_MAX):
        raise InvalidRequest(escape(error))
    return expect_any_text(fields[0], "certificate", CERTIFICATE_LENGTH_MAX)
