"""The agent's log: one line per event, as text or, with `--log-json`, as a JSON object."""

import codecs
import json
import logging
import sys
from collections.abc import Callable
from datetime import UTC, datetime

from shoal.node.process.log_queue import Handoff, StandardStreamHandler
from shoal.node.process.shell import escape_message
from shoal.protocol.escape import escape, escape_json, escape_json_to_ascii, quote
from shoal.protocol.swim.effects import Change, ChangeKind, Traced
from shoal.protocol.swim.values.evidence import Cause
from shoal.protocol.ulid import MemberId, format_ulid
from shoal.protocol.wire.statement import Revocation

LOGGERS = (
    "shoal",  # Quart's, for a request that failed
    *(
        f"shoal.{name}"
        for name in (
            "address", "agent", "catalog", "check", "dns", "driver", "events", "gateway", "handler", "http", "join",
            "journal", "license", "member", "node", "rpc", "service", "state", "stream", "tls", "token", "trace",
        )
    ),
)  # fmt: skip
"""Every logger that Shoal uses. Each needs its own filters, because a logger's filters do not apply to its children."""

FIELDS = "fields"
"""The attribute of a log record that holds its event's fields, in order."""

TRACE_MARGIN = "  | "
"""Prefixes each line of a traceback, so that an error's text cannot be mistaken for a log record."""

FindName = Callable[[MemberId], str]
"""Returns the name of a member, or an empty string if it is unknown."""

WARNING_CHANGES = (ChangeKind.SUSPECT, ChangeKind.FAILED, ChangeKind.CONFLICT)
_encode_json = json.JSONEncoder(ensure_ascii=False).encode
_member_log = logging.getLogger("shoal.member")
_trace_log = logging.getLogger("shoal.trace")

for _logger in map(logging.getLogger, LOGGERS):
    _logger.addFilter(Handoff(_logger))


def configure(level: str, *, as_json: bool) -> None:
    """Send all of `shoal.*` to standard error, or as JSON lines to standard output."""
    handler = StandardStreamHandler(sys.stdout if as_json else sys.stderr)
    handler.setFormatter(_JsonFormatter(sys.stdout.encoding or "utf-8") if as_json else _TextFormatter())
    logger = logging.getLogger("shoal")
    logger.handlers[:] = [handler]
    logger.propagate = False
    set_level(level)


def print_error(line: str) -> None:
    """Write a plain line to standard error without blocking on it."""
    StandardStreamHandler(sys.stderr).handle(logging.makeLogRecord({"msg": line, "levelno": logging.ERROR}))


def set_level(level: str) -> None:
    """Set the level from which records are logged."""
    logging.getLogger("shoal").setLevel(level.upper())


def log_event(logger: logging.Logger, level: int, event: str, **fields: object) -> None:
    """Log an event with a name and fields, for programs to match on. The message has both, for a plain formatter."""
    if logger.isEnabledFor(level):
        logger.log(level, "%s%s", event, _format_fields(fields), extra={FIELDS: {"event": event, **fields}})


def headline(record: logging.LogRecord) -> str:
    """Return a record's message without its fields, for a formatter that writes those itself."""
    return getattr(record, FIELDS, {}).get("event") or record.getMessage()


def _format_fields(fields: dict[str, object]) -> str:
    return "".join(f" {key}={quote(str(value))}" for key, value in fields.items() if key != "event")


def log_change(change: Change, find_name: FindName = lambda _: "") -> None:
    """Log a change of the member list."""
    fields: dict[str, object] = {
        "name": change.name,
        "id": format_ulid(change.id),
        "address": str(change.address),
        "incarnation": change.incarnation,
    }
    evidence = change.evidence
    if evidence is not None and evidence.by is not None and evidence.by != change.id:
        fields |= _identify(evidence.by, find_name, "by_name", "by")
    if evidence is not None and evidence.note:
        fields["note"] = evidence.note
    log_event(_member_log, _level(change), change.kind.value, **fields)


def _identify(id: MemberId, find_name: FindName, name_key: str, id_key: str) -> dict[str, str]:
    """Return the fields with a member's name, if it is known, and its ID."""
    name = find_name(id)
    return ({name_key: name} if name else {}) | {id_key: format_ulid(id)}


def _level(change: Change) -> int:
    """Return the log level of a change. A failure detected before this node joined is not a warning."""
    if change.cause is Cause.LISTED_ACCUSED:
        return logging.DEBUG if change.kind is ChangeKind.SUSPECT else logging.INFO
    return logging.WARNING if change.kind in WARNING_CHANGES else logging.INFO


def is_tracing() -> bool:
    """Return whether routine steps of the engine are logged."""
    return _trace_log.isEnabledFor(logging.DEBUG)


def log_trace(traced: Traced, find_name: FindName) -> None:
    """Log a routine step of the engine, with the name of the member that it concerns."""
    about = {"name": name} if traced.about is not None and (name := find_name(traced.about)) else {}
    fields = {
        key: round(value, 6) if key.endswith("_s") and isinstance(value, float) else value
        for key, value in traced.fields
    }
    log_event(_trace_log, logging.DEBUG, traced.step, **about, **fields)


def log_revocation(revocation: Revocation, find_name: FindName) -> None:
    """Log that an id was revoked or reinstated."""
    log_event(
        _member_log,
        logging.WARNING,
        "peer-revoked" if revocation.revoked else "peer-reinstated",
        **_identify(revocation.subject, find_name, "name", "id"),
        **_identify(revocation.issuer, find_name, "by_name", "by"),
        version=revocation.version,
    )


def _time(record: logging.LogRecord) -> str:
    return datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


class _TextFormatter(logging.Formatter):
    """Formats a record as one line of printable characters, followed by its traceback if it has one."""

    def format(self, record: logging.LogRecord) -> str:
        """Return time, level, event or message, and fields as key=value."""
        fields: dict[str, object] = getattr(record, FIELDS, {})
        text = f"{_time(record)} {record.levelname:7} {escape_message(headline(record))}{_format_fields(fields)}"
        if record.exc_info:
            trace = self.formatException(record.exc_info).split("\n")
            text += "".join(f"\n{TRACE_MARGIN}{escape(line)}" for line in trace)
        return text


class _JsonFormatter(logging.Formatter):
    """Formats a record as JSON. Unless the stream is UTF-8 it writes ASCII, which suits a reader in any locale."""

    def __init__(self, encoding: str = "utf-8") -> None:
        super().__init__()
        self._is_utf8 = codecs.lookup(encoding).name == "utf-8"

    def format(self, record: logging.LogRecord) -> str:
        """Return one object: time, level, then the event's fields or a message."""
        entry: dict[str, object] = {"time": _time(record), "level": record.levelname.lower()}
        fields: dict[str, object] = getattr(record, FIELDS, {})
        entry |= fields or {"logger": record.name, "message": record.getMessage()}
        if record.exc_info:
            entry["exception"] = self.formatException(record.exc_info)
        line = escape_json(_encode_json(entry))
        return line if self._is_utf8 else escape_json_to_ascii(line)
