"""The files of a configuration: found, read, and merged.

`--config` names one, `--config-dir` directories, whose `*.toml`, `*.json` and `*.hcl` are read in order of name. A
later file overrides an earlier one; lists are joined and tags merged, as by Serf and Consul. HCL files set
nothing and are read last, so that a definition in another format takes precedence.
"""

import os
import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from textwrap import dedent
from typing import Any

from shoal.decoding import decode_text
from shoal.node.config.config import ALIASES, BY_KEY, SETTINGS, merge_aliases
from shoal.node.config.definitions import CONSUL_SUFFIXES, KEYS, DefinitionReader, read_consul_file
from shoal.node.config.parse import ConfigError, read_value
from shoal.node.config.schema import MANY, Kind
from shoal.node.config.suggestion import unknown_sentence
from shoal.node.config.toml import read_toml
from shoal.node.process.regular_file import open_file

FILE_SIZE_MAX = 1024 * 1024
"""A thousand services with their checks; what is larger is another file."""
TABLE_DEPTH_MAX = 4
"""No setting has more words; TOML's dotted names could go as deep as the file is long."""
_TABLES = frozenset(setting.key for setting in SETTINGS if setting.kind is Kind.TAGS)
"""Settings whose value is a table."""
_OWN_NAMES = {Kind.LISTENER: "bind", Kind.PATH: "file"}
"""`http` and `[http]` cannot stand in one file, so inside the table the listener is `bind`, and a path is `file`."""
_SUFFIXES = (".toml", *CONSUL_SUFFIXES)
_HCL_DEFINITION = re.compile(r'(?im)^(?:\{\s*)?"?(?:service|check)s?"?\s*[={:]')
"""An unindented, unlabeled block. Nomad's jobs indent their services, and Consul's policies label them."""


class ConfigFiles:
    """What all files of a configuration hold together."""

    def __init__(self) -> None:
        self.settings: dict[str, Any] = {}
        """Values by setting, as `read_value` returned them."""
        self.sources: dict[str, str] = {}
        """By setting: the file that it is from, or the files."""
        self.definitions = DefinitionReader()
        self.files: tuple[Path, ...] = ()
        """All that were read, in their order."""

    def read_found(self, file: Path) -> None:
        """Read a file from a directory, or skip it with a warning if it is not meant for the agent.

        Raises:
            ConfigError: as `read`.
        """
        if file.suffix not in _SUFFIXES:
            self.definitions.warn(f"ignored {file}: only the lowercase extension {file.suffix.lower()} is read")
            return
        try:
            self.read(file)
        except ConfigError as error:
            if file.suffix != ".hcl" or _has_definitions(file):
                raise
            self.definitions.warn(f"ignored an HCL file in which no service or check was found: {error}")

    def read(self, file: Path) -> None:
        """Read a file, which overrides those that were read before.

        Raises:
            ConfigError: one sentence that names it: unreadable, no TOML or JSON, or with unknown or wrong values.
        """
        text = _read_text(file)
        try:
            self._read_content(text, file)
        except RecursionError:
            raise ConfigError(f"in {file}: its values are nested too deeply") from None
        self.files += (file,)

    def _read_content(self, text: str, file: Path) -> None:
        if file.suffix in CONSUL_SUFFIXES:
            self.definitions.read(file, read_consul_file(text, file))
            return
        values = read_toml(text, file)
        defined = {key: values.pop(key) for key in KEYS if key in values}
        self.definitions.read(file, defined, is_ours=True)
        for key, value in _read_tables(values, f"in {file}").items():
            self._put(key, value, file)

    def _put(self, key: str, value: Any, file: Path) -> None:
        setting, source = BY_KEY[key], str(file)
        if key in self.settings and setting.kind in MANY:
            earlier = self.settings[key]
            merged = {**earlier, **value} if isinstance(value, Mapping) else [*earlier, *value]
            value = read_value(setting, merged, f"in {file}: {key}, with that of {self.sources[key]}")
            source = f"{self.sources[key]}, {file}"
        self.settings[key], self.sources[key] = value, source


def find_files(file: str | None, directories: Iterable[str]) -> list[Path]:
    """Return the files to read, in their order and each once: the one given, then those of the directories by name.

    Hidden files and other endings are left out.

    Raises:
        ConfigError: a directory cannot be read.
    """
    given = [Path(file).expanduser()] if file else []
    found: list[Path] = []
    for directory in map(Path, directories):
        path = directory.expanduser()
        try:
            names = sorted(entry.name for entry in os.scandir(path) if not entry.is_dir())
        except OSError as error:
            raise ConfigError(f"the config directory {path} cannot be read: {error.strerror}") from None
        shown = [path / name for name in names if not name.startswith(".")]
        found += [one for one in shown if one.suffix.lower() in _SUFFIXES]
    found = given + sorted(found, key=lambda one: one.suffix == ".hcl")
    return list({os.path.realpath(one): one for one in found}.values())


def _has_definitions(file: Path) -> bool:
    """Return whether an HCL file that failed to load appears to define a service or check."""
    try:
        return bool(_HCL_DEFINITION.search(dedent(_read_text(file))))
    except ConfigError:
        return False


def _read_text(file: Path) -> str:
    try:
        with open_file(file) as stream:
            raw = stream.read(FILE_SIZE_MAX + 1)
    except OSError as error:
        raise ConfigError(f"the config file {file} cannot be read: {error.strerror}") from None
    if len(raw) > FILE_SIZE_MAX:
        raise ConfigError(f"the config file {file} is larger than {FILE_SIZE_MAX} bytes")
    try:
        return decode_text(raw)
    except ValueError as error:
        raise ConfigError(f"the config file {file} is {error}") from None


def _read_tables(values: Mapping[str, Any], where: str) -> dict[str, Any]:
    """Read the values of a file; `[http] allow_open` is `http_allow_open`, as tables only shorten names."""
    read: dict[str, Any] = {}
    for path, value in _leaves(values):
        shown = ".".join(path)
        key = _key_of(path)
        setting = BY_KEY.get(key) or ALIASES.get(key)
        if setting is None:
            raise ConfigError(f"{where}: {unknown_sentence('setting', shown, _known_names(path[:-1]))}")
        if key in read:
            raise ConfigError(f"{where}: {key} is given twice, once as {shown}")
        read[key] = read_value(setting, value, f"{where}: {shown}")
    return merge_aliases(read, where)


def _leaves(values: Mapping[str, Any], path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Yield each value with the names of the tables around it; a table of tags is one value."""
    for name, value in values.items():
        below = (*path, name)
        joined = "_".join(below)
        is_value = not isinstance(value, dict) or len(below) == TABLE_DEPTH_MAX or joined in _TABLES
        if not is_value and (value or any(key.startswith(joined + "_") for key in BY_KEY | ALIASES)):
            yield from _leaves(value, below)
        else:
            yield below, value


def _key_of(path: tuple[str, ...]) -> str:
    """Return the key of a value in tables; `http.bind` is the value of `http`."""
    own = "_".join(path[:-1])
    if own in BY_KEY and _OWN_NAMES.get(BY_KEY[own].kind) == path[-1]:
        return own
    return "_".join(path)


def _known_names(tables: tuple[str, ...]) -> list[str]:
    """Return every name that a value in some tables could have, as it would be written."""
    if not tables:
        return [*BY_KEY, *KEYS]
    head, shown = "_".join(tables), ".".join(tables)
    inside = [f"{shown}.{key.removeprefix(head + '_')}" for key in BY_KEY if key.startswith(head + "_")]
    own = _OWN_NAMES.get(BY_KEY[head].kind) if head in BY_KEY else None
    return [*BY_KEY, *inside, *([f"{shown}.{own}"] if own else [])]
