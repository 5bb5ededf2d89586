"""The reader of a certificate's fields agrees with `cryptography`, and rejects damaged input in one way."""

import ssl
from contextlib import suppress
from datetime import UTC, datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ed25519
from cryptography.hazmat.primitives.serialization import Encoding

from shoal.node.tls.der import format_name, read_fields
from tests.support.chains import LEAF, certify

UTF8_STRING = 0x0C


def _without_extensions(name, valid_from=2020, expires_at=2030):
    key = ed25519.Ed25519PrivateKey.generate()
    dates = (datetime(year, 12, 31, 23, 59, 58, tzinfo=UTC) for year in (valid_from, expires_at))
    name = x509.Name.from_rfc4514_string(name)
    return x509.CertificateBuilder(name, name, key.public_key(), 1, *dates).sign(key, None)


def _read(der):
    return read_fields(ssl.DER_cert_to_PEM_cert(der))


def test_names_and_key_identifiers():
    pem = certify(LEAF, "ca")
    extension = x509.load_pem_x509_certificate(pem.encode()).extensions.get_extension_for_class
    fields = read_fields(pem)
    assert (format_name(fields.subject), format_name(fields.issuer)) == ("CN=leaf", "CN=ca")
    assert fields.key_id == extension(x509.SubjectKeyIdentifier).value.digest
    assert fields.issuer_key_id == extension(x509.AuthorityKeyIdentifier).value.key_identifier


@pytest.mark.parametrize("years", [(1950, 1999), (2000, 2049), (2050, 9999)])
def test_both_date_formats(years):
    certificate = _without_extensions("CN=ca", *years)
    fields = _read(certificate.public_bytes(Encoding.DER))
    assert fields.valid_from == certificate.not_valid_before_utc.timestamp()
    assert fields.expires_at == certificate.not_valid_after_utc.timestamp()
    assert (fields.key_id, fields.issuer_key_id) == (None, None)


@pytest.mark.parametrize(("tag", "encoding"), [(0x0C, "utf-8"), (0x14, "latin-1"), (0x1E, "utf-16-be")])
def test_string_types(tag, encoding):
    value = "Zürich".encode(encoding)
    placeholder = "x" * len(value)
    der = _without_extensions(f"CN={placeholder},L=Bern,O=Example,C=CH").public_bytes(Encoding.DER)
    der = der.replace(bytes([UTF8_STRING, len(value)]) + placeholder.encode(), bytes([tag, len(value)]) + value)
    assert format_name(_read(der).subject) == "CN=Zürich,O=Example,C=CH"


def test_damage_raises_only_value_error():
    der = ssl.PEM_cert_to_DER_cert(certify(LEAF, "ca"))
    for index in range(len(der)):
        with pytest.raises(ValueError):
            _read(der[:index])
        for byte in (b"\x00", b"\x80", b"\xff"):
            with suppress(ValueError):
                _read(der[:index] + byte + der[index + 1 :])
