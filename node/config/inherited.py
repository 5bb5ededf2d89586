"""The settings that a join token's issuer passes on to a new host.

They are defaults: the host's own flags, variables and files take precedence. Both sides apply the same list, so an
issuer cannot set anything that runs a program or names a file.
"""

import json
from contextlib import suppress
from dataclasses import fields, replace
from ipaddress import ip_address
from typing import Any

from shoal.node.config.config import BY_KEY, Config
from shoal.node.config.display import value_as_json
from shoal.node.config.parse import ConfigError, read_value

SHARED = (
    "acl", "cluster_tokens", "join_requires_token", "revocation_operator_key", "license_issuers",
    "profile", "restart_grace", "host_timeout", "reap_after", "region", "datacenter", "offer_metrics", "http",
)  # fmt: skip
"""`protocol` is left out, because it would silently hold back the host's later upgrades."""

_USES_TLS = "uses_tls"
_DEFAULTS = {field.name: field.default for field in fields(Config)}


def share_settings(config: Config) -> str:
    """Return the shared settings that differ from their defaults, as a JSON object.

    The HTTP address is included only if it suits any host, and is protected by ACLs.
    """
    changed = [key for key in SHARED if getattr(config, key) != _DEFAULTS[key]]
    shared = {key: value_as_json(BY_KEY[key].kind, getattr(config, key)) for key in changed}
    if not (config.acl and config.http and ip_address(config.http.host).is_unspecified):
        shared.pop("http", None)
    return json.dumps(shared | {_USES_TLS: config.http_tls_cert is not None})


def read_shared_settings(text: str) -> dict[str, Any]:
    """Parse the output of `share_settings`, ignoring the settings that this version does not share.

    Raises:
        ConfigError: the text or a value is invalid.
    """
    values = _read_object(text)
    return {key: read_value(BY_KEY[key], values[key], f"join token: {key}") for key in SHARED if key in values}


def inherit_settings(config: Config, text: str) -> Config:
    """Apply the output of `share_settings` to the settings that the configuration does not give."""
    values = {
        key: value
        for key, value in read_shared_settings(text).items()
        if key not in config.given and getattr(config, key) == _DEFAULTS[key]
    }
    lacks_tls = _read_object(text).get(_USES_TLS) and config.http_tls_cert is None
    if lacks_tls or not values.get("acl", config.acl):  # the host would be less protected than its issuer
        values.pop("http", None)
    return replace(config, **values)


def _read_object(text: str) -> dict[str, Any]:
    with suppress(ValueError, RecursionError):
        if isinstance(values := json.loads(text), dict):
            return values
    raise ConfigError("join token: the issuer's settings are not a JSON object")
