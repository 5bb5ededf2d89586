"""How many services and checks one node may have, and how large they may be in total."""

from collections.abc import Mapping
from typing import NamedTuple

from shoal.node.storage.services import encode_definition
from shoal.protocol.catalog.check import Check
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.key import check_key, service_key
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest

SERVICES_MAX = 2_048
CHECKS_MAX = 4_096
"""Maintenance counts. Services and checks leave as many facts again for the tombstones of removed ones."""
PUBLISHED_SIZE_MAX = 3_500 * 1_024
"""Bytes of their facts; a node publishes at most 4 MiB of facts of all kinds."""
FACT_OVERHEAD = 128
"""Bytes of a fact beside key and value: owner, version, signature, metadata, heads."""
DEFINITION_SIZE_MAX = 16 * 1_024
"""Bytes of a check's definition as JSON: its arguments and headers stay on this node."""
DEFINITIONS_SIZE_MAX = 16 * 1_024 * 1_024


class Need(NamedTuple):
    """What one service or check uses, in the order of `_LIMITS`."""

    services: int
    checks: int
    facts_size: int
    definitions_size: int


NOTHING = Need(0, 0, 0, 0)
_LIMITS = (
    ("services", SERVICES_MAX),
    ("checks", CHECKS_MAX),
    ("bytes of services and checks", PUBLISHED_SIZE_MAX),
    ("bytes of definitions of checks", DEFINITIONS_SIZE_MAX),
)


def service_need(service: Service) -> Need:
    """Return what a service uses."""
    return Need(1, 0, len(service_key(service.id)) + len(service.encode()) + FACT_OVERHEAD, 0)


def check_need(check: Check, definition: CheckDefinition | None) -> Need:
    """Return what a check uses, with the longest output that is published.

    Raises:
        InvalidRequest: its definition is too large.
    """
    size = 0 if definition is None else len(encode_definition(definition))
    if size > DEFINITION_SIZE_MAX:
        raise InvalidRequest(f"check {check.id!r} has a definition of {size} bytes, at most {DEFINITION_SIZE_MAX}")
    return Need(0, 1, len(check_key(check.id)) + check.size_max + FACT_OVERHEAD, size)


class ServiceQuota:
    """What services and checks use, by key."""

    def __init__(self) -> None:
        self._needs: dict[bytes, Need] = {}
        self._used = NOTHING

    def check(self, wanted: Mapping[bytes, Need]) -> None:
        """Check that some needs fit in place of what the same keys use now.

        Raises:
            InvalidRequest: one sentence, which limit is exceeded; what only shrinks is never refused.
        """
        for number, (what, most) in enumerate(_LIMITS):
            grown = sum(need[number] - self._needs.get(key, NOTHING)[number] for key, need in wanted.items())
            if grown > 0 and self._used[number] + grown > most:
                raise InvalidRequest(f"this node would have {self._used[number] + grown} {what}, at most {most}")

    def put(self, key: bytes, need: Need) -> None:
        """Set what a key uses from now on; `NOTHING`: it is removed."""
        before = self._needs.pop(key, NOTHING)
        if need != NOTHING:
            self._needs[key] = need
        self._used = Need(*(taken - old + new for taken, old, new in zip(self._used, before, need, strict=True)))
