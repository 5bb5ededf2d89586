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
from shoal.protocol.address import Address, each_address

SHARED = (
    "acl", "cluster_tokens", "join_requires_token", "revocation_operator_key", "license_issuers",
    "profile", "restart_grace", "host_timeout", "reap_after", "region", "datacenter", "offer_metrics", "http",
)  # fmt: skip
"""`protocol` is left out, because it would silently hold back the host's later upgrades."""

_USES_TLS = "uses_tls"
_ALL_HTTP = "http_addresses"
"""Takes the place of `http` if there are several. Older nodes ignore it, and reject a list in `http`."""
_DEFAULTS = {field.name: field.default for field in fields(Config)}


def share_settings(config: Config) -> str:
    """Return the shared settings that differ from their defaults, as a JSON object.

    HTTP addresses are included only if they suit any host, one is a wildcard, and ACLs protect them.
    """
    changed = [key for key in SHARED if not config.has_value(key, _DEFAULTS[key])]
    shared = {key: value_as_json(BY_KEY[key].kind, getattr(config, key)) for key in changed}
    shared.pop("http", None)
    if config.acl:
        shared |= _share_http(config.http)
    return json.dumps(shared | {_USES_TLS: config.http_tls_cert is not None})


def _share_http(listener: Address | None) -> dict[str, Any]:
    wildcards = [one for one in each_address(listener) if ip_address(one.host).is_unspecified]
    if not wildcards:
        return {}
    on_any_host = [str(one) for one in each_address(listener) if one in wildcards or one.host == "127.0.0.1"]
    return {"http": str(wildcards[0])} | ({_ALL_HTTP: on_any_host} if len(on_any_host) > 1 else {})


def read_shared_settings(text: str) -> dict[str, Any]:
    """Parse the output of `share_settings`, ignoring the settings that this version does not share.

    Raises:
        ConfigError: the text or a value is invalid.
    """
    values = _read_object(text)
    if _ALL_HTTP in values:
        values["http"] = values[_ALL_HTTP]
    return {key: read_value(BY_KEY[key], values[key], f"join token: {key}") for key in SHARED if key in values}


def inherit_settings(config: Config, text: str) -> Config:
    """Apply the output of `share_settings` to the settings that the configuration does not give."""
    values = {
        key: value
        for key, value in read_shared_settings(text).items()
        if key not in config.given and config.has_value(key, _DEFAULTS[key])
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
