"""The support bundle."""

from collections.abc import Mapping, Sequence
from typing import Any, TypedDict

from shoal.api.answers.events import EventAnswer
from shoal.api.answers.members import ExplanationAnswer, LogAnswer, MemberAnswer
from shoal.api.answers.times import Moment


class DebugAnswer(TypedDict):
    """A support bundle. It is meant for people, and its contents may change between releases."""

    time: Moment
    name: str
    id: str
    version: str
    platform: str
    started_at: Moment
    health: Mapping[str, Any]
    settings: Mapping[str, Any]
    """Each event handler is replaced by `***`."""
    stats: Mapping[str, Mapping[str, str]]
    metrics: Sequence[Mapping[str, Any]]
    checks: Sequence[Mapping[str, str]]
    """This node's checks, without their output."""
    members: Sequence[MemberAnswer]
    explanations: Sequence[ExplanationAnswer]
    """The evidence about up to 64 suspect and failed members."""
    history: Sequence[EventAnswer]
    log: Sequence[LogAnswer]
    """The last 512 records. Text that could quote a handler, a check or a configuration file is replaced by `***`."""
