"""Reads an agent's configuration file for `simulate`, with the agent's own reader."""

from collections.abc import Mapping
from os import PathLike
from pathlib import Path
from typing import Any

from shoal.node.arguments import invalid
from shoal.node.config.config import Config, Definitions
from shoal.node.config.files import ConfigFiles
from shoal.node.config.load import Source, failover_warnings
from shoal.node.config.parse import ConfigError
from shoal.protocol.error import InvalidRequest
from shoal.simulations.scripting.arguments import SIMULATED_SETTINGS


class ConfigFile:
    """The contents of the `config` argument, which may be None. Raises `ConfigError` as the agent would."""

    def __init__(self, path: str | PathLike[str] | None) -> None:
        if not isinstance(path, str | PathLike | None):
            raise invalid("config", "the path of a shoal.toml", path)
        self._path = None if path is None else str(Path(path).expanduser())
        self._files = ConfigFiles(self._path, (), is_for_this_host=False)
        self._has_run_services = False
        self.settings = {key: value for key, value in self._files.settings.items() if key in SIMULATED_SETTINGS}

    def warnings(self, settings: Mapping[str, Any]) -> list[str]:
        """Return the agent's warnings, and those of its errors that a flag or another file could remedy."""
        found = list(self._files.definitions.warnings())
        try:
            config = Config.from_read({**self._files.settings, **settings})
            if "failover_datacenters" in self.settings:
                found += failover_warnings(config, Source("file", str(self._path)))
            self._files.definitions.finish(scripts_enabled=config.allows_local_scripts)
        except ConfigError as error:
            found.append(f"an agent would not start with this file alone: {error}")
        return found

    def definitions(self, settings: Mapping[str, Any]) -> Definitions:
        """Return the services and checks, for a machine that is about to run them."""
        if self._path is None:
            raise InvalidRequest('run_services needs a file: pass config="shoal.toml" to simulate')
        allows_scripts = any(settings.get(key) for key in ("enable_local_script_checks", "enable_script_checks"))
        defined = self._files.definitions.finish(scripts_enabled=allows_scripts)
        if not defined.services:
            raise InvalidRequest(f"{self._path} defines no service")
        self._has_run_services = True
        return Definitions(defined.services, defined.checks)

    def describe_unused(self) -> list[str]:
        """Return a note for the result if the file has services that no machine ran."""
        if self._has_run_services or not self._files.definitions.bodies["service"]:
            return []
        return [f"The services in {self._path} did not run: call `await sim.run_services()`."]
