"""The cluster's health."""

from collections.abc import Mapping, Sequence
from enum import StrEnum
from typing import Literal, NotRequired, TypedDict

from shoal.api.answers.times import Moment


class NoteKind(StrEnum):
    """What a note is about. The values appear in the API."""

    PACKET_LOSS = "packet-loss"
    NOT_ASKED = "not-asked"
    NOT_SYNCED = "not-synced"
    MAINTENANCE = "maintenance"
    RESTARTING = "restarting"
    OUTPUT_DELAYED = "output-delayed"
    DOMAINS_UNSIGNED = "domains-unsigned"
    ACL_DIFFERS = "acl-differs"
    HOSTS_REJECTED = "hosts-rejected"
    STOP_GRACE_DIFFERS = "stop-grace-differs"
    FAILURE_EXCUSED = "failure-excused"
    DATACENTERS = "datacenters"
    FAILOVER_UNKNOWN = "failover-unknown"
    SERVICES_HIDDEN = "services-hidden"


class FindingAnswer(TypedDict):
    """One problem."""

    kind: str
    """For example `member-failed`. Later versions may add kinds."""
    severity: Literal["critical", "warning"]
    summary: str
    members: Sequence[str]
    """The names of all members concerned."""
    services: Sequence[str]
    advice: str
    """What to do, with commands in backticks."""


class ProtectionAnswer(TypedDict):
    """Which protections the responding node has turned on."""

    acl: bool
    tls: bool
    operator_key: bool


class StatusAnswer(TypedDict):
    """The cluster's health, as one node sees it."""

    verdict: Literal["healthy", "degraded", "critical"]
    """`healthy` if there are no findings, and `critical` if any of them is."""
    time: Moment
    node: str
    members: Mapping[str, int]
    """How many are `alive`, `suspect`, `failed` and `left`."""
    services: Mapping[str, int]
    """How many are `passing`, `degraded`, `down` and in `maintenance`, and how many are `unknown` if any is."""
    findings: Sequence[FindingAnswer]
    """Critical ones first."""
    notes: Sequence[str]
    """Conditions that are not problems, such as maintenance."""
    note_kinds: NotRequired[Sequence[str]]
    """The kind of each note, in the same order, such as `packet-loss` or `maintenance`. More kinds may be added."""
    asked: int
    """The live members that were asked for a report, including this node."""
    not_asked: int
    """The live members that there was no time to ask."""
    responded: int
    unresponsive: Sequence[str]
    outdated: Sequence[str]
    """Members that do not support the status query, and so cannot report."""
    security: ProtectionAnswer
