"""Certificates with chosen dates and issuers, for building chains."""

import time
from datetime import UTC, datetime
from functools import cache
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

DAY_S = 86_400
LEAF = "leaf"


@cache
def _key(holder):
    return ec.generate_private_key(ec.SECP256R1())


def _name(holder):
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, holder.rstrip("'"))])


def certify(holder, issuer, first_day=-1000, last_day=1000):
    """Return a certificate as PEM, with dates relative to now. It is a CA's unless its holder is `LEAF`.

    Each holder has one key. The holder `ca'` has the same name as `ca`, and another key.
    """
    key = _key(holder).public_key()
    builder = (
        x509.CertificateBuilder(_name(issuer), _name(holder), key, x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(time.time() + first_day * DAY_S, UTC))
        .not_valid_after(datetime.fromtimestamp(time.time() + last_day * DAY_S, UTC))
        .add_extension(x509.BasicConstraints(ca=holder != LEAF, path_length=None), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(_key(issuer).public_key()), critical=False)
    )
    if holder == LEAF:
        names = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
        builder = builder.add_extension(names, critical=False)
    return builder.sign(_key(issuer), hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()


def write_chain(folder, *certificates):
    """Write a server's certificates and the key of `LEAF`, and return the two files."""
    chain, key = folder / "chain.pem", folder / "chain.key"
    chain.write_text("".join(certificates))
    key.touch(0o600)
    encoding = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    key.write_bytes(_key(LEAF).private_bytes(*encoding))
    return chain, key
