"""Reads the file that `shoal services register --file` sends to an agent."""

from pathlib import Path
from typing import Any

from shoal.node.config.definitions import DefinitionReader, read_consul_file
from shoal.node.config.files import is_consul_file, read_config_text
from shoal.node.config.parse import ConfigError
from shoal.node.config.secret_text import exposure_warnings
from shoal.node.config.toml import read_toml


def read_service_file(file: Path) -> tuple[list[dict[str, Any]], tuple[str, ...]]:
    """Validate a whole file, and return each service as the body of a registration, along with any warnings.

    The file has definitions like a configuration file, or the fields of a single service at its top level.

    Raises:
        ConfigError: it is unreadable or invalid, defines no service, or defines a node check.
    """
    text = read_config_text(file)
    is_toml = not is_consul_file(text, file) and not text.lstrip().startswith("{")
    reader = DefinitionReader()
    try:
        values = read_toml(text, file) if is_toml else read_consul_file(text, file)
        keys = {key.lower() for key in values}
        if "name" in keys and not keys & {"service", "services"}:
            values = {"service": values}
        reader.read(file, values, is_ours=is_toml)
    except RecursionError:
        raise ConfigError(f"in {file}: its values are nested too deeply") from None
    warnings = reader.finish(scripts_enabled=True).warnings  # the agent decides whether it allows scripts
    services = {one.get("id") or one["name"]: one for one in reader.bodies["service"]}
    if not services:
        raise ConfigError(f"{file} defines no service")
    for check in reader.bodies["check"]:
        if check.get("service_id") not in services:
            raise ConfigError(f"in {file}: check {check['name']!r} has no service_id; define node checks with --config")
        check["id"] = check.get("id") or check.get("check_id") or check["name"]
        services[check["service_id"]]["checks"].append(check)
    for service in services.values():
        service.pop("namespace", None)  # only the default passes validation
    return list(services.values()), (*exposure_warnings(file), *warnings)
