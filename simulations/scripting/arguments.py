"""Validates the arguments of `simulate` before any node starts."""

import re
from collections.abc import Collection, Mapping
from math import isfinite
from typing import Any

from shoal.node.arguments import invalid
from shoal.node.config.config import Config, read_values
from shoal.node.config.parse import ConfigError, parse_duration
from shoal.protocol.error import InvalidRequest
from shoal.simulations.operations.network import PathQuality

Duration = float | str
"""Seconds, or a string such as "40ms"."""

MACHINES_MAX = 250
"""They share one /24 network."""
DEFAULT_ZONE = "n"
ZONE_NAME = re.compile(r"[a-z][a-z0-9-]{0,39}")
DEFAULT_JITTER_SHARE = 0.1
LATENCY_MAX_S = 10.0

SIMULATED_SETTINGS = frozenset({
    "profile", "protocol", "tags", "region", "datacenter", "failover_datacenters", "cluster_tokens", "link_timeout",
    "host_timeout", "restart_grace", "stop_grace", "reap_after", "leave_on_terminate", "rejoin_after_leave", "stay_out",
    "dns_domains", "dns_node_ttl", "dns_service_ttls", "dns_negative_ttl", "dns_only_passing", "dns_a_record_limit",
    "dns_truncate", "journal_max_age", "journal_max_size", "enable_script_checks", "lha_probe", "lha_suspicion",
    "buddy", "stream_fallback", "coordinates", "final_probe", "corroborate", "piggyback_probe", "watch_connections",
    "revocation_operator_key", "ephemeral", "enable_local_script_checks", "dial_only",
})  # fmt: skip
"""The others concern a real host: its name, files, listeners, seeds, logs and programs."""


def read_settings(base: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return `base` with more settings. Raises `ConfigError` if one is unknown, invalid or not simulated."""
    settings = {**base, **read_values(given, "simulate")}
    if keys := ", ".join(sorted(settings.keys() - SIMULATED_SETTINGS)):
        raise ConfigError(f"simulate: remove {keys}: a host's name, files, listeners, seeds and logs are not simulated")
    Config.from_read(settings)  # rejects the combinations that an agent would
    return settings


def name_machines(machines: int | Mapping[str, int]) -> dict[str, str]:
    """Return the zone of each machine, by the machine's name."""
    sizes = machines if isinstance(machines, Mapping) else {DEFAULT_ZONE: machines}
    for zone, size in sizes.items():
        if not (isinstance(zone, str) and ZONE_NAME.fullmatch(zone)):
            raise invalid("a zone's name", "a lowercase letter followed by up to 39 letters, digits and hyphens", zone)
        _check_count(size)
    _check_total(sum(sizes.values()))

    zones: dict[str, str] = {}
    for zone, size in sizes.items():
        zones |= dict.fromkeys(next_names(zone, size, zones, sizes), zone)
    return zones


def next_names(zone: str, count: int, zones: Mapping[str, str], zone_names: Collection[str]) -> list[str]:
    """Return the names of more machines in a zone. `zones` has the zone of each existing machine."""
    _check_count(count)
    _check_total(len(zones) + count)
    prefix = f"{zone}-" if zone[-1].isdigit() else zone
    first = list(zones.values()).count(zone) + 1
    names = [f"{prefix}{number}" for number in range(first, first + count)]
    for name in names:
        if name in zones or name in zone_names:
            raise InvalidRequest(f"the name {name!r} would be ambiguous: rename the zone {zone!r}")
    return names


def _check_count(count: int) -> None:
    if type(count) is not int or count < 1:
        raise invalid("a number of machines", "a positive integer", count)


def _check_total(total: int) -> None:
    if not 1 <= total <= MACHINES_MAX:
        raise InvalidRequest(f"a simulation has 1 to {MACHINES_MAX} machines, not {total}")


def read_seconds(what: str, value: Duration) -> float:
    """Convert a duration, which must be finite and not negative."""
    wrong = invalid(what, 'a number of seconds or a duration such as "40ms"', value)
    try:
        seconds = parse_duration(value) if isinstance(value, str) else value
    except InvalidRequest, ValueError:
        raise wrong from None
    if type(seconds) not in (int, float) or not isfinite(seconds) or seconds < 0:
        raise wrong
    return float(seconds)


def change_path(
    path: PathQuality, latency: Duration | None, jitter: Duration | None, loss: float | None
) -> PathQuality:
    """Return a path with the values that are given. A new latency comes with the default jitter."""
    latency_s = path.latency_s
    jitter_s = path.jitter_s
    if latency is not None:
        latency_s = read_seconds("latency", latency)
        jitter_s = DEFAULT_JITTER_SHARE * latency_s
    if jitter is not None:
        jitter_s = read_seconds("jitter", jitter)
    if latency_s > LATENCY_MAX_S:
        raise InvalidRequest(
            f'a latency of {latency_s:g} seconds is too long: for milliseconds, write "{latency_s:g}ms"'
        )
    if jitter_s > latency_s:
        raise InvalidRequest(f"the jitter ({jitter_s:g} s) must not exceed the latency ({latency_s:g} s)")
    if loss is not None and (type(loss) not in (int, float) or not 0 <= loss < 1):
        raise invalid("loss", "a share from 0 to below 1, such as 0.02 for 2%", loss)
    return PathQuality(latency_s, jitter_s, path.loss if loss is None else loss)
