"""Routes for troubleshooting: the cluster's health, the log stream and the support bundle."""

import logging
import platform
from dataclasses import asdict
from math import inf
from typing import Any, Final

from shoal.api.facade import Facade
from shoal.api.facade.log import LINES_MAX, LOG_LEVELS, LogFollower, describe_record
from shoal.api.facade.metric_types import Sample
from shoal.api.facade.redaction import redact_record, redacted_settings
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.encoding import JsonList, JsonObject, encode_json, format_moment
from shoal.api.http.handlers import Handlers
from shoal.api.http.log_stream import LogStreams
from shoal.api.http.operation import Parameter, operation
from shoal.api.http.pipeline import MustWait
from shoal.api.http.request import Request
from shoal.api.http.responses import Response, quote_input, write_response
from shoal.api.native.answers import DebugAnswer, LogAnswer, StatusAnswer
from shoal.api.native.event import EVENTS_TYPE, HEARTBEAT_S, event_answer
from shoal.api.native.member import member_answer
from shoal.api.openapi.parameters import PRETTY
from shoal.node.runtime.host import wall_time
from shoal.node.runtime.scheduler import Steps, gather
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status

EXPLAINED_MAX: Final = 64
"""Suspect and failed members whose evidence is included in a bundle."""
LEVEL: Final = Parameter("level", "The lowest level to send: `debug`, `info`, `warn` or `error`. The default is all.")
LINES: Final = Parameter("lines", f"Begin with this many earlier records, at most {LINES_MAX}. The default is 0.", int)
FOLLOW: Final = Parameter("follow", "With `false`, end the stream after the earlier records.", bool)
OPENED: Final = b"id: 0\n\n"
"""Tells the client that it is subscribed, even if there is nothing to send yet."""


class EventFormatter(logging.Formatter):
    """Formats a record as a server-sent event, without the blank line that ends it."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the event's two lines."""
        return f"event: log\ndata: {encode_json(describe_record(record)).decode()}\n"


class DiagnosticRoutes(Handlers):
    """The handlers for /v1/cluster/status, /v1/cluster/logs and /v1/cluster/debug."""

    def __init__(self, facade: Facade, access: Access) -> None:
        super().__init__(facade, access)
        self._streams = LogStreams(access)

    @operation(Scope.NODE_READ, PRETTY, answer=StatusAnswer)
    def status(self, request: Request) -> Steps[Response]:
        """Ask all members for their health, and list the cluster's problems. The status is 200 for every verdict.

        The members' reports are cached for at least five seconds. Services are included if the token also has
        `service:read`.
        """
        facade = self._facade
        is_pretty = request.query().is_pretty
        if facade.status.survey.is_stale and not request.waited_s:
            raise MustWait(facade.status.survey.refresh, inf)  # the survey has its own timeout
        with_services = self._access.allows(request, Scope.SERVICE_READ)
        answer = yield from facade.status.assess(with_services, has_acl=self._access.enforces)
        return (yield from write_response(JsonObject(answer.items()), is_pretty))

    @operation(Scope.AGENT_READ, LEVEL, LINES, FOLLOW, answer=LogAnswer, content_type=EVENTS_TYPE)
    async def logs(self, request: Request) -> Response:
        """Stream this node's log as server-sent events. Nothing below the node's own log level is available."""
        query = request.query()
        level = _read_level(query.first("level") or "debug")
        count = _read_count(query.first("lines") or "0")
        follows = query.first("follow") is None or query.flag("follow")
        if request.method == "HEAD":
            return Response(b"", 200, EVENTS_TYPE)
        formatter = EventFormatter()
        earlier = self._facade.log_history.records(level)[-count:] if count else []
        first = OPENED + "".join(f"{formatter.format(record)}\n" for record in earlier).encode()
        if not follows:
            return Response(first, 200, EVENTS_TYPE)
        follower = LogFollower(level, formatter)
        return self._streams.open(request, follower, first, EVENTS_TYPE, lambda batch: batch or b":\n\n", HEARTBEAT_S)

    @operation(Scope.ADMIN, PRETTY, answer=DebugAnswer)
    def debug(self, request: Request) -> Steps[Response]:
        """Return a support bundle. It has no keys, tokens, handler commands or URLs, check output or payloads."""
        facade = self._facade
        members = yield from gather(facade.members.all())
        troubled = [member.id for member in members if member.status in (Status.SUSPECT, Status.FAILED)]
        explanations = filter(None, map(facade.members.explain, troubled[:EXPLAINED_MAX]))
        fields = {
            "time": format_moment(wall_time()),
            "name": facade.members.local().name,
            "id": facade.members.local_id,
            "version": facade.version,
            "platform": f"{platform.system()} {platform.release()} {platform.machine()}",
            "started_at": format_moment(facade.started_at),
            "health": asdict(facade.health()),
            "settings": redacted_settings(facade.config),
            "stats": facade.stats(),
            "metrics": self._metrics(),
            "checks": self._checks(),
            "members": JsonList(member_answer(one, facade.catalog.node_maintenance(one.id)) for one in members),
            "explanations": JsonList(explanations),
            "history": JsonList(map(event_answer, facade.events.after(0.0))),
            "log": JsonList(describe_record(redact_record(one)) for one in facade.log_history.records()),
        }
        return (yield from write_response(JsonObject(fields.items()), request.query().is_pretty))

    def _metrics(self) -> JsonList:
        def series(name: str, sample: Any) -> dict[str, Any]:
            if isinstance(sample, Sample):
                return {"name": name, "labels": dict(sample.labels), "value": sample.value}
            return {"name": name, "count": sample.count, "sum": sample.sum, "buckets": sample.buckets}

        return JsonList(series(metric.name, sample) for metric in self._facade.metrics() for sample in metric.samples)

    def _checks(self) -> list[dict[str, str]]:
        checks = (listed.check for listed in self._facade.catalog.local_checks().values())
        return [
            {"id": check.id, "service_id": check.service_id, "type": check.type_name, "status": check.status.value}
            for check in checks
        ]


def _read_level(text: str) -> int:
    if text not in LOG_LEVELS:
        raise InvalidRequest(f"unknown level {quote_input(text)}: use debug, info, warn or error")
    return LOG_LEVELS[text]


def _read_count(text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) <= len(str(LINES_MAX)) and int(text) <= LINES_MAX):
        raise InvalidRequest(f"lines must be a number from 0 to {LINES_MAX}, not {quote_input(text)}")
    return int(text)
