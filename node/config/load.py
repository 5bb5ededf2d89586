"""Loading a node's settings, in order of precedence: flag, SHOAL_* variable, file, default."""

import logging
import os
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from shoal.node.config.config import ALIASES, BY_KEY, RENAMED, SETTINGS, Config, Definitions, merge_aliases
from shoal.node.config.parse import ConfigError, read_text
from shoal.node.config.schema import MANY, Kind
from shoal.node.config.suggestion import unknown_sentence
from shoal.node.config.text import BLANKS, QUOTES, read_path, reject_comment, split_list, unquote, unquote_path

if TYPE_CHECKING:
    from shoal.node.config.files import ConfigFiles

PREFIX = "SHOAL_"
CONFIG_VARIABLE = "SHOAL_CONFIG"
"""The TOML file, where `--config` is not given."""
DIRECTORY_VARIABLE = "SHOAL_CONFIG_DIR"
"""The directories, separated by commas, where `--config-dir` is not given."""
OTHER_VARIABLES = frozenset({
    CONFIG_VARIABLE, DIRECTORY_VARIABLE, "SHOAL_HTTP_ADDR", "SHOAL_TOKEN", "SHOAL_TOKEN_FILE", "SHOAL_CA_FILE",
    "SHOAL_CLIENT_CERT", "SHOAL_CLIENT_KEY", "SHOAL_DIE_WITH_PARENT",
})  # fmt: skip
"""SHOAL_* variables that are no settings of a node: the command-line client and `shoal up` read them."""
FOREIGN_PREFIXES = ("SHOAL_PORT", "SHOAL_SERVICE_")
"""Kubernetes sets such variables in every container beside a Service named "shoal"."""
SERVICE_LINK = re.compile(
    r"\w+_(SERVICE_HOST=.*|SERVICE_PORT(_\w+)?=\d+|PORT=(tcp|udp|sctp)://.+|PORT_\d+_(TCP|UDP|SCTP)(_[A-Z]+)?=.*)"
)
"""NAME=value as Kubernetes sets it for any Service, such as "shoal-http". The value distinguishes an injected
SHOAL_HTTP_PORT=tcp://10.0.0.1:80 from a mistaken SHOAL_HTTP_PORT=80, which is still reported."""

EMPTIED = MANY - {Kind.KEYS}
"""Kinds of which an empty flag is none, also where a variable or a file has some. No key would be every key."""


class Source(NamedTuple):
    """Where a setting is from."""

    kind: Literal["flag", "variable", "file", "default"]
    name: str = ""
    """The flag, the variable or the path; of a list that several files have, all of them."""


@dataclass(frozen=True, slots=True)
class Loaded:
    """A configuration, and where each part of it is from."""

    config: Config
    sources: Mapping[str, Source]
    """By setting."""
    definition_files: Mapping[str, Path]
    """The file of each definition: by `service ID` and `check ID`."""


def load_config(flags: Mapping[str, Any], environ: Mapping[str, str]) -> Config:
    """Return the settings of a node from all sources, as `load`, and log the warnings about its definitions."""
    config = load(flags, environ).config
    log_warnings(config.definitions)
    return config


def log_warnings(definitions: Definitions) -> None:
    """Log the warnings about the files. Empty fields exempt them from the repeat limit, so a reload shows them."""
    for warning in definitions.warnings:
        from shoal.node.process.log import FIELDS  # slow to import, and rarely needed here

        logging.getLogger("shoal.service").warning("%s", warning, extra={FIELDS: {}})


def load(flags: Mapping[str, Any], environ: Mapping[str, str]) -> Loaded:
    """Return the configuration of a node from all sources; nothing but its own files is opened.

    Args:
        flags: by setting, as `node.config.flags` passes them: text, a tuple of texts, or a bool; None or an empty
            tuple: not given. The key `config` is a TOML file, `config_dir` a tuple of directories.
        environ: the environment. An empty variable counts as not given.

    Raises:
        ConfigError: unknown settings, wrong values, or a file that cannot be read; one sentence that begins with the
            source.
    """
    environ = {name.strip(BLANKS): text for name, text in environ.items()}  # the first name of a file may have a BOM
    from_flags = _read_flags({key: value for key, value in flags.items() if key not in ("config", "config_dir")})
    variables = _read_environ(environ)
    from_environ = merge_aliases(variables, "in the environment")
    file, directories = _locate_files(flags, environ)
    files = _read_files(file, directories) if file or directories else None
    sources = dict.fromkeys(BY_KEY, Source("default"))
    sources |= {key: Source("file", name) for key, name in files.sources.items()} if files else {}
    sources |= {RENAMED.get(key, key): Source("variable", (BY_KEY | ALIASES)[key].variable) for key in variables}
    sources |= {key: Source("flag", BY_KEY[key].flag) for key in from_flags}
    config = Config.from_read({**(files.settings if files else {}), **from_environ, **from_flags}, environ)
    if files is None:
        return Loaded(config, sources, {})
    definitions = files.definitions.finish(scripts_enabled=config.enable_script_checks)
    return Loaded(replace(config, definitions=definitions, files=files.files), sources, files.definitions.files)


def _locate_files(flags: Mapping[str, Any], environ: Mapping[str, str]) -> tuple[str | None, list[str]]:
    """Return the configuration file, if any, and the configuration directories."""
    file = _read_paths([str(flags.get("config") or "")], "--config")
    file = file or _read_paths([environ.get(CONFIG_VARIABLE, "")], CONFIG_VARIABLE)
    directories = _read_paths(map(str, flags.get("config_dir", ())), "--config-dir")
    directories = directories or _read_paths(split_list(environ.get(DIRECTORY_VARIABLE, "")), DIRECTORY_VARIABLE)
    return next(iter(file), None), directories


def _read_paths(texts: Iterable[str], where: str) -> list[str]:
    try:
        return [str(read_path(path)) for path in map(unquote_path, texts) if path]
    except ValueError as error:
        raise ConfigError(f"{where}: {error}") from None


def _read_files(file: str | None, directories: Iterable[str]) -> "ConfigFiles":
    from shoal.node.config.files import ConfigFiles, find_files  # with all that reads definitions

    files = ConfigFiles()
    for path in find_files(file, directories):
        if file and os.path.realpath(path) == os.path.realpath(Path(file).expanduser()):
            files.read(path)
        else:
            files.read_found(path)
    return files


def _read_flags(flags: Mapping[str, Any]) -> dict[str, Any]:
    read: dict[str, Any] = {}
    for key, value in flags.items():
        setting = BY_KEY.get(key)
        if setting is None:
            raise ConfigError(unknown_sentence("flag", key, BY_KEY))
        if value is None or value == ():
            continue
        if isinstance(value, bool):
            read[key] = value
            continue
        parts = value if isinstance(value, tuple) else (str(value),)
        if setting.kind in EMPTIED:
            parts = tuple(part for part in parts if part.strip(QUOTES))
        read[key] = read_text(setting, parts, setting.flag)
    return read


def _read_environ(environ: Mapping[str, str]) -> dict[str, Any]:
    known = {setting.variable: setting for setting in SETTINGS}
    deprecated = {alias.variable: alias for alias in ALIASES.values()}
    read: dict[str, Any] = {}
    for variable, text in environ.items():
        if variable.startswith(PREFIX) and SERVICE_LINK.fullmatch(f"{variable}={text}"):
            continue
        setting = known.get(variable) or deprecated.get(variable)
        if setting is None:
            _refuse_unknown(variable, known.keys() | OTHER_VARIABLES)
        elif unquote(text):
            if setting.kind is not Kind.TEXT:
                _check_variable(variable, text)
            parts = tuple(split_list(text)) if setting.kind in MANY else (text,)
            read[setting.key] = read_text(setting, parts, variable)
    return read


def _check_variable(variable: str, text: str) -> None:
    try:
        reject_comment(text)
    except ValueError as error:
        raise ConfigError(f"{variable}: {error}") from None


def _refuse_unknown(variable: str, known: frozenset[str] | set[str]) -> None:
    ours = variable.startswith(PREFIX) and not variable.startswith(FOREIGN_PREFIXES)
    if ours and variable not in OTHER_VARIABLES:
        raise ConfigError(unknown_sentence("variable", variable, known))
