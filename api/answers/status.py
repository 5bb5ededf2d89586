"""The cluster's health."""

from collections.abc import Mapping, Sequence
from typing import Final, Literal, TypedDict

from shoal.api.answers.times import Moment

LOSS_NOTE_PREFIX: Final = "Packet loss"
"""Starts each note about lost packets. The headlines of `shoal status` and of the dashboard mention such a note."""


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
    asked: int
    """The live members that were asked for a report, including this node."""
    not_asked: int
    """The live members that there was no time to ask."""
    responded: int
    unresponsive: Sequence[str]
    outdated: Sequence[str]
    """Members that do not support the status query, and so cannot report."""
    security: ProtectionAnswer
