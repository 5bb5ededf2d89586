"""Finds the periods in which clients accept a configured certificate chain.

A chain file is the server's certificate followed by others in any order, and clients need not use them all. A client
builds a path from the server's certificate to a root that it trusts, and checks the dates on that path only. For
example, a new root is often served with a cross-signature from an old one. Clients that have the new root stop there,
so it does not matter when the cross-signature expires.

A server cannot see its clients' roots. This module assumes that they have the roots that this host knows, and any root
in the chain file. Without such a root, a cross-signature looks like any intermediate, and its dates count.
"""

import warnings
from collections.abc import Iterable, Iterator, Sequence
from functools import reduce
from itertools import islice
from typing import Final

import msgspec
from cryptography import x509

from shoal.node.storage.pem_file import all_certificates
from shoal.node.tls.validity import LEAF, Validity
from shoal.node.tls.x509 import PARSE_ERRORS, find_extension
from shoal.protocol.escape import escape, fit

PATH_LENGTH_MAX: Final = 10
"""Real paths have up to five certificates."""
PATHS_MAX: Final = 64
"""CAs that sign each other multiply the paths. Real chains have two or three."""
NAME_LENGTH_MAX: Final = 80
"""Leaves space for the date in a status finding."""


class _Link(msgspec.Struct, frozen=True):
    """What path building needs of a certificate. The key identifiers are optional in X.509."""

    subject: x509.Name
    key_id: bytes | None
    issuer: x509.Name
    issuer_key_id: bytes | None
    valid_from: float
    expires_at: float

    def is_issued_by(self, other: _Link) -> bool:
        """Match an issuer as clients do, by its name and its key identifier."""
        has_both_ids = self.issuer_key_id is not None and other.key_id is not None
        return self.issuer == other.subject and (not has_both_ids or self.issuer_key_id == other.key_id)

    @property
    def is_root(self) -> bool:
        return self.is_issued_by(self)


def chain_periods(chain: str, trusted: str) -> list[Validity]:
    """Return the period of each path through a chain. Empty if the server's certificate cannot be parsed.

    Args:
        chain: The served certificates as PEM, starting with the server's own.
        trusted: The CAs that this host knows, as PEM. Only the roots among them are used.
    """
    served = all_certificates(chain)
    leaf = _parse(served[:1])
    if not leaf:
        return []
    others = _parse(served[1:])
    roots = [one for one in (*others, *_parse(all_certificates(trusted))) if one.is_root]
    return [_period(path) for path in islice(_paths(leaf, others, roots), PATHS_MAX)]


def _paths(path: list[_Link], served: Sequence[_Link], roots: Sequence[_Link]) -> Iterator[list[_Link]]:
    """Yield each way to continue a path, up to a root or to the last issuer that is served."""
    last = path[-1]
    issuers = [one for one in roots if last.is_issued_by(one)]
    if not issuers:
        issuers = [one for one in served if last.is_issued_by(one) and one not in path]
    if last.is_root or not issuers or len(path) == PATH_LENGTH_MAX:
        yield path
        return
    for issuer in issuers:
        yield from _paths([*path, issuer], served, roots)


def _period(path: Sequence[_Link]) -> Validity:
    leaf, *issuers = path
    periods = [Validity.of(LEAF, leaf.valid_from, leaf.expires_at)]
    for one in issuers:
        name = fit(escape(one.subject.rfc4514_string()), NAME_LENGTH_MAX)
        periods.append(Validity.of(f'the CA certificate "{name}" in the HTTPS chain', one.valid_from, one.expires_at))
    return reduce(Validity.intersect, periods)


def _parse(certificates: Iterable[str]) -> list[_Link]:
    """Skip malformed certificates, and ignore the warnings about old roots that violate RFC 5280."""
    links = []
    with warnings.catch_warnings(action="ignore"):
        for pem in certificates:
            try:
                links.append(_link(x509.load_pem_x509_certificate(pem.encode())))
            except PARSE_ERRORS:
                continue
    return links


def _link(certificate: x509.Certificate) -> _Link:
    try:
        own = find_extension(certificate, x509.SubjectKeyIdentifier)
        issuers = find_extension(certificate, x509.AuthorityKeyIdentifier)
    except (x509.UnsupportedGeneralNameType, *PARSE_ERRORS):  # OpenSSL accepts extensions that `cryptography` rejects
        own = issuers = None
    return _Link(
        subject=certificate.subject,
        key_id=None if own is None else own.digest,
        issuer=certificate.issuer,
        issuer_key_id=None if issuers is None else issuers.key_identifier,
        valid_from=certificate.not_valid_before_utc.timestamp(),
        expires_at=certificate.not_valid_after_utc.timestamp(),
    )
