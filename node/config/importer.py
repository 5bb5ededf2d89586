"""Finds the files for `shoal config import`, and decides whether they are Serf's or Consul's."""

import json
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from shoal.node.config import serf
from shoal.node.config.consul.agent import translate_consul
from shoal.node.config.consul.files import is_hcl, read_consul_files
from shoal.node.config.consul.keys import TOP_LEVEL
from shoal.node.config.definitions import CONSUL_SUFFIXES
from shoal.node.config.files import find_files, read_config_text
from shoal.node.config.parse import ConfigError
from shoal.node.config.secret_text import exposure_warnings
from shoal.node.config.translation import Translation

_SERF_KEYS = frozenset(serf.TRANSLATED.keys() | serf.NO_COUNTERPART.keys())
_AMBIGUOUS = (
    "both Serf and Consul have these settings, and they were read as Serf's: if they are Consul's, add "
    '"datacenter" and import them again'
)


def import_files(paths: Iterable[Path]) -> tuple[Translation, list[str]]:
    """Return the translation of some files and directories, and warnings about the files themselves.

    The files are Consul's if one is HCL, or else belong to the product that has more of their keys. In a tie they are
    Serf's, unless the name of a file or of its directory starts with "consul".

    Raises:
        ConfigError: a file is unreadable or malformed, or a directory has no configuration.
    """
    texts = {file: read_config_text(file) for path in paths for file in _list_files(path)}
    warnings = [warning for file in texts for warning in exposure_warnings(file)]
    keys = _find_keys(texts)
    consul_count = len(keys & TOP_LEVEL - _SERF_KEYS)
    serf_count = len(keys & _SERF_KEYS - TOP_LEVEL)
    is_tie = consul_count == serf_count
    has_hcl = any(is_hcl(text, file) for file, text in texts.items())
    if has_hcl or consul_count > serf_count or (is_tie and any(map(_is_named_for_consul, texts))):
        return translate_consul(read_consul_files(texts)), warnings
    if is_tie and keys & TOP_LEVEL:
        warnings.append(_AMBIGUOUS)
    return serf.SerfTranslation(serf.read_serf_files(texts)), warnings


def _list_files(path: Path) -> list[Path]:
    """Return a file, or the files of a directory in name order, as both products read them."""
    if not os.path.isdir(path):  # noqa: PTH112  # after an error, reading the path reports it
        return [path]
    files = sorted(file for file in find_files(None, [os.fspath(path)]) if file.suffix in CONSUL_SUFFIXES)
    if not files:
        raise ConfigError(f"the directory {path} has no *.json or *.hcl file")
    return files


def _find_keys(texts: Mapping[Path, str]) -> set[str]:
    """Return the top-level keys of the files that are JSON objects."""
    keys: set[str] = set()
    for text in texts.values():
        with suppress(ValueError, RecursionError):
            if isinstance(values := json.loads(text), dict):
                keys.update(key.lower() for key in values)
    return keys


def _is_named_for_consul(file: Path) -> bool:
    return any(name.startswith("consul") for name in file.absolute().parts[-2:])
