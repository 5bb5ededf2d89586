"""Finds the periods in which clients accept a configured certificate chain.

A chain file is the server's certificate followed by others in any order, and clients need not use them all. A client
builds a path from the server's certificate to a root that it trusts, and checks the dates on that path only. For
example, a new root is often served with a cross-signature from an old one. Clients that have the new root stop there,
so it does not matter when the cross-signature expires.

A server cannot see its clients' roots. This module assumes that they have the roots that this host knows, and any root
in the chain file. Without such a root, a cross-signature looks like any intermediate, and its dates count.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from functools import reduce
from itertools import islice
from typing import Final

from shoal.node.storage.pem_file import all_certificates
from shoal.node.tls.der import Fields, format_name, read_fields
from shoal.node.tls.validity import LEAF, Validity
from shoal.protocol.escape import escape, fit

PATH_LENGTH_MAX: Final = 10
"""Real paths have up to five certificates."""
PATHS_MAX: Final = 64
"""CAs that sign each other multiply the paths. Real chains have two or three."""
NAME_LENGTH_MAX: Final = 80
"""Leaves space for the date in a status finding."""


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
    roots = [one for one in (*others, *_parse(all_certificates(trusted))) if _is_root(one)]
    return [_period(path) for path in islice(_paths(leaf, others, roots), PATHS_MAX)]


def _paths(path: list[Fields], served: Sequence[Fields], roots: Sequence[Fields]) -> Iterator[list[Fields]]:
    """Yield each way to continue a path, up to a root or to the last issuer that is served."""
    last = path[-1]
    issuers = [one for one in roots if _is_issued_by(last, one)]
    if not issuers:
        issuers = [one for one in served if _is_issued_by(last, one) and one not in path]
    if _is_root(last) or not issuers or len(path) == PATH_LENGTH_MAX:
        yield path
        return
    for issuer in issuers:
        yield from _paths([*path, issuer], served, roots)


def _period(path: Sequence[Fields]) -> Validity:
    leaf, *issuers = path
    periods = [Validity.of(LEAF, leaf.valid_from, leaf.expires_at)]
    for one in issuers:
        name = fit(escape(format_name(one.subject)), NAME_LENGTH_MAX)
        periods.append(Validity.of(f'the CA certificate "{name}" in the HTTPS chain', one.valid_from, one.expires_at))
    return reduce(Validity.intersect, periods)


def _is_issued_by(certificate: Fields, issuer: Fields) -> bool:
    """Match an issuer as clients do, by its name and its key identifier."""
    has_both_ids = certificate.issuer_key_id is not None and issuer.key_id is not None
    return certificate.issuer == issuer.subject and (not has_both_ids or certificate.issuer_key_id == issuer.key_id)


def _is_root(certificate: Fields) -> bool:
    return _is_issued_by(certificate, certificate)


def _parse(certificates: Iterable[str]) -> list[Fields]:
    """Skip malformed certificates."""
    parsed = []
    for pem in certificates:
        with suppress(ValueError):
            parsed.append(read_fields(pem))
    return parsed
