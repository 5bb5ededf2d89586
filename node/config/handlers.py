"""The configuration of event handlers: Serf's `[FILTER=]SCRIPT` strings, and `[[handler]]` tables."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from shoal.node.config.parse import ConfigError, parse_duration, reported_at
from shoal.node.config.selector import Selector, parse_item, parse_selector
from shoal.node.config.suggestion import describe_unknown
from shoal.node.config.text import quote_value, read_path

if TYPE_CHECKING:
    from shoal.node.config.config import Config

HANDLERS_MAX = 128
SCRIPT_TIMEOUT_S = 300.0
WEBHOOK_TIMEOUT_S = 10.0
TIMEOUT_MAX_S = 86_400.0
QUEUE_SIZE = 4_096
QUEUE_SIZE_MAX = 1_000_000
FORMATS = ("json", "alertmanager")
ALERT_EVENTS = ("member-failed", "member-join", "member-leave", "member-reap")

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_URL = re.compile(r"https?://", re.IGNORECASE)
_TEXT = ((str,), "text")
_KEYS: dict[str, tuple[tuple[type, ...], str]] = {
    "name": _TEXT,
    "events": ((list, str), 'a list such as ["member-join", "user:deploy"]'),
    "tags": ((dict,), 'a table such as { role = "web" }'),
    "script": _TEXT,
    "url": _TEXT,
    "secret_file": _TEXT,
    "format": _TEXT,
    "timeout": ((str, int, float), 'a time such as "30s"'),
    "queue_size": ((int,), "a whole number"),
}
"""The keys of a table, with their types and a description of those for error messages."""


@dataclass(frozen=True, slots=True)
class HandlerSpec:
    """One handler. Exactly one of `script` and `url` is set."""

    name: str
    """Safe as a file name. `handler_specs` derives a missing one from the filter and the target."""
    selector: Selector
    tags: tuple[tuple[str, str], ...] = ()
    """The exact tags required of the member that an event is about, or that sent it."""
    script: str = ""
    url: str = ""
    secret_file: Path | None = None
    format: str = "json"
    timeout_s: float = SCRIPT_TIMEOUT_S
    queue_size: int = QUEUE_SIZE

    @property
    def target(self) -> str:
        """The script, or the URL's scheme and host. The rest of a webhook's URL is often a secret."""
        parts = urlsplit(self.url)
        hidden = "/***" if parts.path.strip("/") or parts.query else ""
        return self.script or f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{hidden}"

    @property
    def filter(self) -> str:
        """The events and tags, as `--event-handler` takes them."""
        return ",".join((str(self.selector), *(f"tag:{key}:{value}" for key, value in self.tags)))

    def accepts_tags(self, tags: Mapping[str, str]) -> bool:
        """Return whether a member has the required tags. A missing tag counts as empty."""
        return all(tags.get(key, "") == value for key, value in self.tags)


def handler_specs(config: "Config") -> tuple[HandlerSpec, ...]:
    """Return all handlers, each with a unique name that does not depend on the other handlers.

    Raises:
        ConfigError: there are too many, or two were given the same name.
    """
    named: dict[str, HandlerSpec] = {}
    specs = (*map(parse_spec, config.event_handlers), *config.handlers)
    if len(specs) > HANDLERS_MAX:
        raise ConfigError(f"{len(specs)} handlers, at most {HANDLERS_MAX}")
    for spec in specs:
        if spec.name in named:
            raise ConfigError(f"two handlers are named {spec.name}: rename one")
        digest = sha256(ascii((spec.filter, spec.script, spec.url)).encode()).hexdigest()[:6]
        name = stem = spec.name or f"{'script' if spec.script else 'webhook'}-{digest}"
        copies = 1
        while name in named:  # Serf runs a repeated handler twice
            copies += 1
            name = f"{stem}-{copies}"
        named[name] = replace(spec, name=name)
    return tuple(named.values())


def parse_spec(text: str) -> HandlerSpec:
    """Parse `[FILTER=]SCRIPT` or `[FILTER=]URL`. Raises ValueError if it is invalid."""
    filter, equals, target = text.partition("=")
    if not equals or _URL.match(text):
        filter, target = "", text
    try:
        selector, tags = _read_events(filter.split(",") if filter else [])
    except ValueError as error:
        raise ValueError(f"{error} (the filter ends at the first '='; if that is in the script, prefix '*=')") from None
    spec = _read_table({"url" if _URL.match(target) else "script": target})
    return _check_events(replace(spec, selector=selector, tags=tuple(sorted(tags.items()))))


def read_tables(tables: object, file: Path) -> tuple[HandlerSpec, ...]:
    """Parse a file's `[[handler]]` tables. Raises a ConfigError that names the file and the handler."""
    if not isinstance(tables, list) or not all(isinstance(table, dict) for table in tables):
        raise ConfigError(f"in {file}: handler is not a list of tables: write [[handler]]")
    specs = []
    for number, table in enumerate(tables, 1):
        with reported_at(f"in {file}: handler {quote_value(table.get('name', number))}"):
            specs.append(_check_events(_read_table(table)))
    return tuple(specs)


def _read_table(table: Mapping[str, Any]) -> HandlerSpec:
    _check_shape(table)
    name, format = table.get("name", ""), table.get("format", "json")
    if "name" in table and not _NAME.fullmatch(name):
        raise ValueError("a name has 1 to 64 letters, digits, '.', '_' or '-', and begins with a letter or digit")
    if format not in FORMATS:
        raise ValueError(f"format: {quote_value(format)} is not {' or '.join(FORMATS)}")
    events = table.get("events", ALERT_EVENTS if format == "alertmanager" else ())
    if events == []:
        raise ValueError('events is empty: name an event, or remove the key for "*"')
    selector, tags = _read_events(events.split(",") if isinstance(events, str) else events)
    timeout = table.get("timeout", WEBHOOK_TIMEOUT_S if "url" in table else SCRIPT_TIMEOUT_S)
    timeout_s = parse_duration(timeout) if isinstance(timeout, str) else float(timeout)
    if not 0 < timeout_s <= TIMEOUT_MAX_S:
        raise ValueError(f"timeout: {quote_value(timeout)} must be above zero and at most 24h")
    queue_size = table.get("queue_size", QUEUE_SIZE)
    if not 1 <= queue_size <= QUEUE_SIZE_MAX:
        raise ValueError(f"queue_size: {queue_size} is not between 1 and {QUEUE_SIZE_MAX}")
    return HandlerSpec(
        name,
        selector,
        tuple(sorted((tags | table.get("tags", {})).items())),
        script=_read_script(table["script"]) if "script" in table else "",
        url=_read_url(table["url"]) if "url" in table else "",
        secret_file=read_path(table["secret_file"]) if "secret_file" in table else None,
        format=format,
        timeout_s=timeout_s,
        queue_size=queue_size,
    )


def _check_shape(table: Mapping[str, Any]) -> None:
    for key, value in table.items():
        if key not in _KEYS:
            raise ValueError(describe_unknown("key", key, _KEYS))
        types, wanted = _KEYS[key]
        parts = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
        if type(value) not in types or not all(isinstance(part, str) for part in parts):
            raise ValueError(f"{key}: {quote_value(value)} is not {wanted}")
    if ("script" in table) == ("url" in table):
        raise ValueError("give either script or url")
    if "script" in table and (extra := sorted(table.keys() & {"secret_file", "format"})):
        raise ValueError(f"{extra[0]} applies only to a handler with a url")


def _read_events(texts: Iterable[str]) -> tuple[Selector, dict[str, str]]:
    """Separate the events from the `tag:KEY:VALUE` conditions."""
    items, tags = [], {}
    for text in texts:
        if not text.startswith("tag:"):
            items.append(parse_item(text))
            continue
        key, colon, value = text.removeprefix("tag:").partition(":")
        if not (key and colon):
            raise ValueError(f"{quote_value(text)} is not tag:KEY:VALUE")
        if tags.setdefault(key, value) != value:
            raise ValueError(f"tag {quote_value(key)} cannot have two values at once: use two handlers")
    return Selector(tuple(items)) if items else parse_selector("*"), tags


def _check_events(spec: HandlerSpec) -> HandlerSpec:
    if spec.url and any(item.kind == "query" for item in spec.selector.items):
        raise ValueError("a webhook cannot receive queries: use a script")
    return spec


def _read_script(text: str) -> str:
    if not text.strip():
        raise ValueError("the script is empty")
    if "\0" in text:
        raise ValueError("the script contains a NUL character")
    return text


def _read_url(text: str) -> str:
    parts = urlsplit(text)
    if not _URL.match(text) or not parts.hostname or parts.port == 0 or re.search(r"[\x00-\x20\x7f]", text):
        raise ValueError("the url must start with http:// or https://, name a host, and contain no spaces")
    return text
