"""Services and checks that the files of a configuration define.

In TOML they are `[[service]]` and `[[check]]`, in Consul's own JSON `service`, `services`, `check` and `checks`. Both
have the fields of /v1/agent/service/register and /v1/agent/check/register. Unknown ones are ignored in JSON, as by the
routes, and refused in TOML, as unknown settings are.

The routes reject fields for features that Shoal lacks. In a file such a field is dropped with a warning instead,
because an error would keep the agent from starting. Only a definition's own `namespace` is an error here too.
"""

import json
import logging
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Literal, NoReturn

from shoal.node.config.config import Definitions
from shoal.node.config.parse import ConfigError
from shoal.node.config.suggestion import unknown_sentence
from shoal.node.services.checks.result import clip_text
from shoal.node.services.naming import check_definition, name_checks, name_service
from shoal.node.services.quota import ServiceQuota, check_need, service_need
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.fields import Fields, Undecoded
from shoal.protocol.catalog.key import check_key, service_key
from shoal.protocol.catalog.registration import CHECK_FIELDS, SERVICE_FIELDS, read_check, read_service
from shoal.protocol.catalog.service import Service
from shoal.protocol.catalog.text import quote
from shoal.protocol.catalog.unsupported import NAMESPACE, OF_SERVICE, TENANCY, Unsupported, reject_unsupported
from shoal.protocol.error import InvalidRequest

KEYS = ("service", "services", "check", "checks")
DURATIONS = frozenset({"interval", "timeout", "ttl", "deregistercriticalserviceafter"})
"""Fields that Consul reads as nanoseconds where they are numbers."""

What = Literal["service", "check"]

_log = logging.getLogger("shoal.service")


def read_json(text: str, file: Path) -> dict[str, Any]:
    """Read a file of Consul's definitions.

    Raises:
        ConfigError: it is no JSON object, or has settings of a Consul: each is named.
    """
    try:
        values = json.loads(text, parse_constant=_refuse_constant)
    except ValueError as error:
        raise ConfigError(f"in {file}: not JSON: {error}") from None
    if not isinstance(values, dict):
        raise ConfigError(f"in {file}: not an object with {', '.join(KEYS[:-1])} or {KEYS[-1]}")
    if foreign := [quote(key) for key in values if key not in KEYS]:
        raise ConfigError(
            f"in {file}: {', '.join(foreign)}: a JSON file defines service, services, check and checks alone, and "
            "settings are written in TOML"
        )
    return values


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"{name} is no number")


class DefinitionReader:
    """Collects the definitions of several files; an id is defined once."""

    def __init__(self) -> None:
        self.files: dict[str, Path] = {}
        """By `service ID` and `check ID`."""
        self._services: dict[str, Service] = {}
        self._checks: dict[str, CheckDefinition] = {}

    def read(self, file: Path, values: Mapping[str, Any], *, is_ours: bool = False) -> None:
        """Read the definitions of a file; with `is_ours` it is TOML, and unknown fields are refused.

        Raises:
            ConfigError: one sentence that names the file and the definition.
        """
        for key, value in values.items():
            what: What = "service" if key.startswith("service") else "check"
            parts = [value] if isinstance(value, dict) else value
            if not isinstance(parts, list) or not all(isinstance(part, dict) for part in parts):
                raise ConfigError(f"in {file}: {key} is no definition" + (f": write [[{what}]]" if is_ours else ""))
            for number, part in enumerate(parts, 1):
                where = f"in {file}: {_describe(what, number, part)}"
                try:
                    if is_ours:
                        _check_fields(SERVICE_FIELDS if what == "service" else CHECK_FIELDS, part)
                    table = [row for row in (OF_SERVICE if what == "service" else TENANCY) if row is not NAMESPACE]
                    self._read_part(what, Fields(_drop_unsupported(part, table, where)), file)
                except Undecoded as error:
                    raise ConfigError(f"{where}: {error.reason}") from None
                except InvalidRequest as error:
                    raise ConfigError(f"{where}: {error}") from None

    def _read_part(self, what: What, fields: Fields, file: Path) -> None:
        if what == "check":
            check = read_check(fields)
            checks = [check_definition(replace(check, notes=clip_text(check.notes)))]
        else:
            service, given = read_service(fields)
            service = name_service(service)
            checks = name_checks(service, given)
            self._note("service", service.id, file)
            self._services[service.id] = service
        for one in checks:
            self._note("check", one.id, file)
            self._checks[one.id] = one

    def _note(self, what: What, id: str, file: Path) -> None:
        earlier = self.files.setdefault(f"{what} {id}", file)
        if id in (self._services if what == "service" else self._checks):
            raise InvalidRequest(f"the id {quote(id)} is defined twice" + (f", also in {earlier}" * (earlier != file)))

    def finish(self, *, scripts_enabled: bool) -> Definitions:
        """Return all definitions, once every file was read.

        Raises:
            ConfigError: a check of a service that no file defines, a program that may not run, or too many of them.
        """
        for check in self._checks.values():
            where = f"in {self.files[f'check {check.id}']}: check {quote(check.id)}"
            if check.service_id and check.service_id not in self._services:
                raise ConfigError(f"{where} is of the service {quote(check.service_id)}, which no file defines")
            if check.runs_programs and not scripts_enabled:
                raise ConfigError(f"{where} runs a program: allow that with enable_script_checks")
        services = {service_key(one.id): service_need(one) for one in self._services.values()}
        try:
            checks = {check_key(one.id): check_need(one.begin(), one) for one in self._checks.values()}
            ServiceQuota().check(services | checks)
        except InvalidRequest as error:
            raise ConfigError(f"the files define too much: {error}") from None
        return Definitions(tuple(self._services.values()), tuple(self._checks.values()))


def _describe(what: What, number: int, part: Mapping[str, Any]) -> str:
    name = next((value for key, value in part.items() if key.lower() == "name"), None)
    return f"{what} {quote(name)}" if name and isinstance(name, str) else f"{what} {number}"


def _drop_unsupported(part: Mapping[str, Any], table: Iterable[Unsupported], where: str) -> dict[str, Any]:
    """Return a definition without the fields in a table, and its checks without tenancy; log those that were set."""
    rows = {row.key.lower(): row for row in table}
    kept: dict[str, Any] = {}
    for key, value in part.items():
        name = key.lower().replace("_", "")
        if name in rows:
            try:
                reject_unsupported(Fields({key: value}), [rows[name]])
            except Undecoded:
                _log.warning("%s: ignored %s: %s", where, quote(key), rows[name].reason)
        elif name == "check" and isinstance(value, dict):
            kept[key] = _drop_unsupported(value, TENANCY, where)
        elif name == "checks" and isinstance(value, list):
            kept[key] = [_drop_unsupported(one, TENANCY, where) if isinstance(one, dict) else one for one in value]
        else:
            kept[key] = value
    return kept


def _check_fields(names: Iterable[str], part: Mapping[str, Any]) -> None:
    """Check the names of a table's fields, and that durations have a unit."""
    known = {name.replace("_", ""): name for name in names}
    for key, value in part.items():
        name = key.lower().replace("_", "")
        if name not in known:
            raise InvalidRequest(unknown_sentence("field", key, known.values()))
        if name in DURATIONS and not isinstance(value, str):
            raise InvalidRequest(f'{key} is {value!r}: write a time with its unit, such as "10s"')
        if name in ("check", "checks"):
            for check in value if isinstance(value, list) else [value]:
                if isinstance(check, dict):
                    _check_fields(set(CHECK_FIELDS) - {"service_id"}, check)
