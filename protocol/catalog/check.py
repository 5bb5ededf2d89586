"""A check as all members see it, and its encoding; `definition.py` has how its own node runs it.

A new field goes to the end of the encoding: older nodes ignore it, and readers accept checks without it.
"""

from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Self

from shoal.protocol.catalog.bounds import (
    CHECK_ID_LENGTH_MAX,
    CHECK_ID_SIZE_MAX,
    CHECK_NAME_LENGTH_MAX,
    FACT_SIZE_MAX,
    KEPT_OUTPUT_SIZE_MAX,
    NOTES_LENGTH_MAX,
    NOTES_SIZE_MAX,
    OUTPUT_SIZE_MAX,
    SERVICE_ID_LENGTH_MAX,
)
from shoal.protocol.catalog.external_definition import ExternalDefinition
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.wire.field import (
    FIELDS_MAX,
    expect_any_text,
    expect_fields,
    expect_int,
    expect_text_id,
    pack,
    unpack,
)

CHECK_PREFIX = b"c"
SERF_HEALTH_ID = "serfHealth"
NODE_MAINTENANCE_ID = "_node_maintenance"
SERVICE_MAINTENANCE_PREFIX = "_service_maintenance:"
"""Followed by the id of the service."""
PENDING_ID = "_pending_checks"
"""The ID of the check that stands in for missing checks of a node; for a service, a colon and its ID follow."""
CHECK_KIND_MAX = 255
"""Of all versions."""
_FIELD_COUNT = 6
_DEFAULT_NOTES = "Maintenance mode is enabled for this {}, but no reason was provided. This is a default message."


class CheckStatus(Enum):
    """The result of a check. The order is that of the numbers on the wire."""

    PASSING = "passing"
    WARNING = "warning"
    CRITICAL = "critical"


class CheckKind(Enum):
    """What determines the status of a check. The order is that of the numbers on the wire."""

    NONE = ""
    """Nothing runs: maintenance and serfHealth."""
    TTL = "ttl"
    HTTP = "http"
    TCP = "tcp"
    SCRIPT = "script"
    DOCKER = "docker"
    GRPC = "grpc"
    ALIAS = "alias"
    """It mirrors the checks of a service."""


_STATUSES = tuple(CheckStatus)
_KINDS = tuple(CheckKind)
_STATUS_NUMBERS = {status: number for number, status in enumerate(_STATUSES)}
_KIND_NUMBERS = {kind: number for number, kind in enumerate(_KINDS)}


@dataclass(frozen=True, slots=True)
class Check:
    """A check of one member with its current status. Ids are unique within a member."""

    id: str
    name: str
    status: CheckStatus = CheckStatus.CRITICAL
    notes: str = ""
    """Of this node's own check 4,096 bytes, of another's at most 512 characters and 1,536 bytes."""
    output: str = ""
    """Of this node's own check 4,096 bytes, of another's at most 512."""
    service_id: str = ""
    """Empty: it is a check of the whole node."""
    kind: CheckKind = CheckKind.NONE
    external: ExternalDefinition | None = None
    """The type and definition that an external node's check was registered with."""

    @property
    def is_maintenance(self) -> bool:
        """Whether it stands while a service or the node is in maintenance: only its id shows that."""
        return self.id == NODE_MAINTENANCE_ID or self.id.startswith(SERVICE_MAINTENANCE_PREFIX)

    @property
    def may_be_maintenance(self) -> bool:
        """Whether it is maintenance, or stands in for missing checks that could include maintenance."""
        return self.is_maintenance or (self.status is CheckStatus.CRITICAL and is_pending_id(self.id))

    @property
    def type_name(self) -> str:
        """Its kind as HTTP answers name it, `maintenance` among them; empty for serfHealth."""
        if self.external is not None and self.external.type_name:
            return self.external.type_name
        return "maintenance" if self.kind is CheckKind.NONE and self.is_maintenance else self.kind.value

    def encode(self) -> bytes:
        """Return the value of its fact, output and notes clipped; the id is in the key."""
        output, notes = clip_output(self.output), _clip_notes(self.notes)
        status, kind = _STATUS_NUMBERS[self.status], _KIND_NUMBERS[self.kind]
        added = () if self.external is None else (self.external.to_wire(),)
        return pack((self.name, status, notes, output, self.service_id, kind, *added))

    @classmethod
    def decode(cls, id: str, data: bytes) -> Self:
        """Decode the value under the key of a check.

        Raises:
            MalformedMessage: any field of another type or beyond its bound.
        """
        expect_text_id(id, "check id", CHECK_ID_LENGTH_MAX, CHECK_ID_SIZE_MAX)
        if (size := 1 + len(id.encode()) + len(data)) > FACT_SIZE_MAX:
            raise MalformedMessage(f"a check of {size} bytes with its notes and definition, at most {FACT_SIZE_MAX}")
        fields = unpack(data, FIELDS_MAX)
        name, status, notes, output, service_id, kind = expect_fields(fields, "check", _FIELD_COUNT)
        expect_any_text(output, "output", OUTPUT_SIZE_MAX)
        if len(output.encode()) > OUTPUT_SIZE_MAX:
            raise MalformedMessage(f"output is not at most {OUTPUT_SIZE_MAX} bytes")
        return cls(
            id,
            expect_any_text(name, "check name", CHECK_NAME_LENGTH_MAX, 1),
            _STATUSES[expect_int(status, "check status", len(_STATUSES) - 1)],
            expect_any_text(notes, "notes", NOTES_LENGTH_MAX),
            output,
            expect_any_text(service_id, "service id", SERVICE_ID_LENGTH_MAX),
            _read_kind(kind),
            ExternalDefinition.from_wire(fields[_FIELD_COUNT]) if len(fields) > _FIELD_COUNT else None,
        )

    @property
    def size_max(self) -> int:
        """Bytes of its value with the longest output that travels."""
        return len(replace(self, output="x" * OUTPUT_SIZE_MAX).encode())

    def checked(self) -> Self:
        """Return this check if it is within all bounds, whatever its output will be.

        Raises:
            InvalidRequest: one sentence, what is out of bounds.
        """
        try:
            self.decode(self.id, replace(self, output="x" * OUTPUT_SIZE_MAX).encode())
        except UnicodeEncodeError:
            raise InvalidRequest("a check with text that is no Unicode") from None
        except MalformedMessage as error:
            raise InvalidRequest(f"check {self.id[:CHECK_ID_LENGTH_MAX]!r}: {error}") from None
        return self


def check_key(id: str) -> bytes:
    """Return the key of a check's fact."""
    return CHECK_PREFIX + id.encode()


def serf_health(is_failed: bool) -> Check:
    """Return the check that the catalog shows of each member: whether it is alive."""
    status = CheckStatus.CRITICAL if is_failed else CheckStatus.PASSING
    output = "Agent not live or unreachable" if is_failed else "Agent alive and reachable"
    return Check(SERF_HEALTH_ID, "Serf Health Status", status, output=output)


def maintenance_id(service_id: str | None) -> str:
    """Return the id of the maintenance of a service, or (None) of the node."""
    return NODE_MAINTENANCE_ID if service_id is None else SERVICE_MAINTENANCE_PREFIX + service_id


def maintenance_check(service_id: str | None, reason: str) -> Check:
    """Return the check that stands while a service, or (None) the node, is in maintenance: critical.

    Raises:
        InvalidRequest: the reason is no Unicode text.
    """
    what = "node" if service_id is None else "service"
    check = Check(
        maintenance_id(service_id),
        f"{what.capitalize()} Maintenance Mode",
        notes=reason or _DEFAULT_NOTES.format(what),
        service_id=service_id or "",
    )
    return check.checked()


def is_pending_id(id: str) -> bool:
    """Return whether an ID is reserved for the check that stands in for missing ones."""
    return id.partition(":")[0] == PENDING_ID


def clip_text(text: str, size_max: int = KEPT_OUTPUT_SIZE_MAX) -> str:
    """Return the beginning of a text, with a note of its whole size if it was longer."""
    data = text.encode(errors="replace")
    if len(data) <= size_max:
        return data.decode()
    kept = data[:size_max].decode(errors="replace")
    return f"{kept} ... (captured {size_max} of {len(data)} bytes)"


def clip_output(text: str) -> str:
    """Return the beginning of an output, at most 512 bytes of UTF-8, cut between characters."""
    return text.encode(errors="replace")[:OUTPUT_SIZE_MAX].decode(errors="ignore")


def _clip_notes(text: str) -> str:
    """Return the beginning of notes, at most 512 characters and 1,536 bytes.

    Raises:
        UnicodeEncodeError: it contains a lone surrogate.
    """
    kept = text[:NOTES_LENGTH_MAX]
    if 4 * len(kept) <= NOTES_SIZE_MAX or len(kept.encode()) <= NOTES_SIZE_MAX:
        return kept
    return kept.encode()[:NOTES_SIZE_MAX].decode(errors="ignore")


def _read_kind(number: Any) -> CheckKind:
    """Return the kind of a check; one that only later versions know is shown as none."""
    number = expect_int(number, "check kind", CHECK_KIND_MAX)
    return _KINDS[number] if number < len(_KINDS) else CheckKind.NONE
