"""Rewrites the services and checks in Consul's files as `[[service]]` and `[[check]]`."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import tomli_w

from shoal.node.config.config import Definitions
from shoal.node.config.consul.files import ConsulConfig
from shoal.node.config.definitions import DefinitionReader, What
from shoal.node.config.parse import ConfigError
from shoal.node.config.secret_text import hide_secrets
from shoal.node.config.toml import read_toml
from shoal.node.config.translation import Translation, as_comment
from shoal.protocol.catalog.duration import format_duration
from shoal.protocol.catalog.fields import fold_key
from shoal.protocol.catalog.text import quote

_DURATIONS = ("interval", "timeout", "ttl", "deregister_critical_service_after")
_SENSITIVE = re.compile(r"token|header|body|http|grpc|.*args|script", re.IGNORECASE)
"""Fields that may contain a credential."""


def translate_definitions(consul: ConsulConfig, result: Translation) -> None:
    """Add a table for each definition that the agent would accept, and a note for each of the others."""
    tables: list[tuple[str, Definitions]] = []
    taken: set[str] = set()
    incomplete: set[str] = set()
    services_first = sorted(consul.definitions, key=lambda one: one[0] == "check")
    for what, file, given in services_first:
        notes: list[str] = []
        try:
            table, defined = _rewrite(what, file, given, notes)
            _claim_ids(defined, taken, file)
            tables.append((table, defined))
        except ConfigError as error:
            notes.append(f"a {what} was left out: {error}")
            incomplete |= {str(value) for key, value in given.items() if fold_key(key) == "serviceid"}
        result.notes += [hide_secrets(note, _find_sensitive(given)) + "." for note in notes]
    _add_tables(tables, incomplete, result)


def _claim_ids(defined: Definitions, taken: set[str], file: Path) -> None:
    """Add a definition's IDs to `taken`. Raises ConfigError for a duplicate, or for a check without its service."""
    ids = {f"service {quote(one.id)}" for one in defined.services}
    ids |= {f"check {quote(one.id)}" for one in defined.checks}
    if duplicates := ids & taken:
        raise ConfigError(f"in {file}: {min(duplicates)} is defined twice")
    for check in defined.checks:
        is_orphan = not defined.services and f"service {quote(check.service_id)}" not in taken
        if check.service_id and is_orphan:
            raise ConfigError(f"in {file}: the service of check {quote(check.id)} is missing")
    taken |= ids


def _add_tables(tables: list[tuple[str, Definitions]], incomplete: set[str], result: Translation) -> None:
    """Add the tables. A service that would lack a check is commented out, because it would seem healthy."""
    forbidden = []
    if not (result.settings.get("enable_local_script_checks") or result.settings.get("enable_script_checks")):
        for _, defined in tables:
            forbidden += [check for check in defined.checks if check.runs_programs]
    held_back = incomplete | {check.service_id for check in forbidden}
    held_back.discard("")  # the service ID of a node's check

    for table, defined in tables:
        service_ids = {service.id for service in defined.services}
        service_ids |= {check.service_id for check in defined.checks}
        has_forbidden_check = any(check in forbidden for check in defined.checks)
        if has_forbidden_check or service_ids & held_back:
            result.tables.append(as_comment(table))
        else:
            result.tables.append(table)
            earlier = result.definitions
            result.definitions = Definitions(earlier.services + defined.services, earlier.checks + defined.checks)

    if forbidden:
        result.notes.append(
            "check: those that run a program, and their services, are commented out. Uncomment them together with "
            "`enable_local_script_checks = true`."
        )
        result.require_drop_in("check")
    if incomplete:
        result.notes.append("service: any service whose check was left out is commented out.")
    if tables:
        result.notes.append(
            "service and check: the definitions were copied with any credentials in their URLs, headers and commands. "
            "Protect this file as you did Consul's, and do not also pass Consul's files to --config-dir."
        )


def _rewrite(what: What, file: Path, given: dict[str, Any], notes: list[str]) -> tuple[str, Definitions]:
    """Return a definition in TOML, and what the agent reads from that. Raises ConfigError if it is invalid."""
    try:
        body, defined = _read(what, file, {what: given}, is_toml=False)
        notes += defined.warnings
        checks = body.pop("checks", [])
        table = _format_table([what], body)
        for check in checks:
            fields = {key: value for key, value in check.items() if key != "service_id"}
            table += _format_table(["service", "checks"], fields)
        table.encode()  # raises for a lone surrogate, which JSON allows
    except RecursionError, UnicodeError:
        raise ConfigError(f"in {file}: it is nested too deeply, or is not valid Unicode") from None
    return table, _read(what, file, read_toml(table, file), is_toml=True)[1]


def _read(what: What, file: Path, values: dict[str, Any], *, is_toml: bool) -> tuple[dict[str, Any], Definitions]:
    """Read one definition on its own. Return its fields in their standard spelling, and the result."""
    reader = DefinitionReader()
    reader.read(file, values, is_ours=is_toml)
    body = reader.bodies[what][0]
    if what == "service" or not body.get("service_id"):
        return body, reader.finish(scripts_enabled=True)
    reader.read(file, {"service": {"id": body["service_id"], "name": "placeholder"}})  # `finish` requires the service
    return body, replace(reader.finish(scripts_enabled=True), services=())


def _format_table(path: list[str], fields: Mapping[str, Any]) -> str:
    """Return one element of an array of tables. Given an array, the library would write short elements inline."""
    document = {key: _convert_field(key, value) for key, value in fields.items() if value is not None}
    for name in reversed(path):
        document = {name: document}
    heading = f"[{'.'.join(path)}]"
    return f"[{heading}]\n" + tomli_w.dumps(document).removeprefix(f"{heading}\n")


def _convert_field(key: str, value: Any) -> Any:
    if key in _DURATIONS and isinstance(value, int | float):  # nanoseconds, which only Consul's files may have
        return format_duration(int(value))
    if key == "meta" and isinstance(value, dict):
        return {name: "" if text is None else text for name, text in value.items()}
    return _without_nulls(value)


def _without_nulls(value: Any) -> Any:
    """TOML has no null. Consul reads it as an omitted field, or in a list as an empty string."""
    if isinstance(value, dict):
        return {key: _without_nulls(item) for key, item in value.items() if item is not None}
    if isinstance(value, list):
        return ["" if item is None else _without_nulls(item) for item in value]
    return value


def _find_sensitive(definition: dict[str, Any]) -> Iterator[str]:
    """Yield the strings in the fields that may contain a credential."""
    stack: list[tuple[Any, bool]] = [(definition, False)]
    while stack:
        value, is_sensitive = stack.pop()
        if isinstance(value, dict):
            stack += [(item, is_sensitive or bool(_SENSITIVE.fullmatch(key))) for key, item in value.items()]
        elif isinstance(value, list):
            stack += [(item, is_sensitive) for item in value]
        elif is_sensitive and isinstance(value, str):
            yield value
