"""Compares a configuration with the settings that an earlier start was given, which are stored as digests."""

import json
from collections.abc import Mapping
from hashlib import sha256

from shoal.node.config.config import BY_KEY, Config
from shoal.node.config.display import value_as_json


def digest_setting(config: Config, key: str) -> bytes:
    """Hash a setting's value, which may be long or contain a secret."""
    value = value_as_json(BY_KEY[key].kind, getattr(config, key))
    return sha256(json.dumps(value, sort_keys=True).encode()).digest()


def find_dropped(earlier: Mapping[str, bytes], config: Config) -> set[str]:
    """Return the earlier settings that `config` does not give at all, and whose value changes as a result."""
    omitted = (key for key in earlier if key in BY_KEY and key not in config.given)
    return {key for key in omitted if earlier[key] != digest_setting(config, key)}
