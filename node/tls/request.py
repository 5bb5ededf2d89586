"""The query with which a host asks a signer for a certificate.

    request  = msgpack [public key (DER), signature]
    response = msgpack [certificate (PEM), error]

Either the certificate or the error is empty. Later versions may append fields.

The transport already authenticates the member that asks. The signature, by its identity key, shows that the request
comes from the node itself: API clients can send queries in a member's name too, and could otherwise get its certificate
for a key of their own.
"""

from typing import Final

from shoal.node.messaging.responding import RESERVED_QUERY_PREFIX
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.escape import escape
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

_DOMAIN: Final = b"shoal certificate request 1\x00"


def encode_request(public_key: bytes, identity: Identity) -> bytes:
    """Return the payload that asks for a certificate for a public key."""
    return pack((public_key, identity.sign(_DOMAIN + public_key)))


def decode_request(payload: bytes, identity_key: bytes) -> bytes:
    """Return the public key in a request from the member with this identity key.

    Raises:
        MalformedMessage: the request is invalid, or that member did not sign it.
    """
    fields = expect_fields(unpack(payload, FIELDS_MAX), "certificate request", 2)
    public_key = expect_bytes(fields[0], "public key", PUBLIC_KEY_SIZE)
    signature = expect_bytes(fields[1], "signature", SIGNATURE_SIZE)
    if not is_signed(signature, _DOMAIN + public_key, identity_key):
        raise MalformedMessage("the request is not signed by the member that sent it")
    return public_key


def encode_response(certificate: str = "", error: str = "") -> bytes:
    """Return the payload that grants or rejects a request."""
    return pack((certificate, error.encode()[:ERROR_LENGTH_MAX].decode(errors="ignore")))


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
