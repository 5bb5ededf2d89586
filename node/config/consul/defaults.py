"""The defaults in which Consul and Shoal differ.

A file says only what its author changed, but clients depend on the rest as well. For example, Consul by default does
not set the TC flag, and Shoal does. With 30 instances, a response no longer fits in 512 bytes, and a client that
does not retry over TCP would stop resolving the service long after the import.

The import therefore writes Consul's default into the file. If that would cost one of Shoal's safeguards, or no setting
can express it, the import adds a note instead. The default ports and addresses are not in this table, because they are
computed from several settings: `agent` writes those of gossip, and `access` those of HTTP and DNS.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from shoal.node.config.consul.files import ConsulConfig
from shoal.node.config.translation import Translation

Condition = Callable[[ConsulConfig, Mapping[str, Any]], bool]
"""Takes Consul's configuration and the imported settings, including those that are commented out."""


@dataclass(frozen=True, slots=True)
class Difference:
    """One default of Consul's that Shoal does not share."""

    source: str
    """Consul's setting."""
    key: str = ""
    """Shoal's setting, if it has one. A value that the import has already found takes precedence."""
    value: object = None
    """Consul's default, as a value of `key`."""
    note: str = ""
    """If there is one, the operator decides: the setting is written as a comment."""
    applies: Condition = lambda _consul, _settings: True


def _serves_dns(_consul: ConsulConfig, settings: Mapping[str, Any]) -> bool:
    return "dns" in settings


def _limits_udp_answers(consul: ConsulConfig, settings: Mapping[str, Any]) -> bool:
    return "dns" in settings and "dns_config.udp_answer_limit" not in consul.others


def _is_client(consul: ConsulConfig, _settings: Mapping[str, Any]) -> bool:
    return not consul.values.get("server")


def _skips_leave_on_interrupt(consul: ConsulConfig, _settings: Mapping[str, Any]) -> bool:
    return bool(consul.values.get("server")) and "skip_leave_on_interrupt" not in consul.others


def _would_stay_out(_consul: ConsulConfig, settings: Mapping[str, Any]) -> bool:
    return not (settings.get("leave_on_terminate") or settings.get("rejoin_after_leave"))


DIFFERENCES = (
    Difference("dns_config.enable_truncate", "dns_truncate", False, applies=_serves_dns),
    # Shoal would also claim the names under `shoal.`, and not forward them.
    Difference("domain", "dns_domains", ["consul"], applies=_serves_dns),
    # This is also how long the two sides of a partition keep trying to reach each other.
    Difference("reconnect_timeout", "reap_after", "72h"),
    # `dns_a_record_limit` is no substitute, because it also applies to EDNS and TCP.
    Difference(
        "dns_config.udp_answer_limit",
        note="without EDNS, Consul returns three records, and Shoal as many as fit in 512 bytes.",
        applies=_limits_udp_answers,
    ),
    # With this setting, each restart would withdraw the node's services, and a node without seeds would not rejoin.
    Difference(
        "leave_on_terminate",
        "leave_on_terminate",
        True,
        note="Consul's clients leave on SIGTERM. Shoal announces a restart, and counts as failed if it is not back "
        "within `stop_grace`. If hosts shut down for good, uncomment `leave_on_terminate`.",
        applies=_is_client,
    ),
    Difference(
        "skip_leave_on_interrupt",
        note="Consul's servers do not leave on SIGINT, but Shoal does. Send SIGTERM to stop without leaving.",
        applies=_skips_leave_on_interrupt,
    ),
    # The unit turns this on, so that a retired host does not return with a reboot.
    Difference(
        "retry_join",
        "stay_out",
        False,
        note="under Shoal's systemd unit, a node that has left stays out after a restart. To rejoin as Consul does, "
        "uncomment `stay_out`.",
        applies=_would_stay_out,
    ),
    Difference(
        "ports",
        note="Shoal also listens on 127.0.0.1:4646, for its own commands. If Nomad has that port, set `http`.",
        applies=lambda _consul, settings: "http" not in settings,
    ),
)


def translate_defaults(consul: ConsulConfig, result: Translation) -> None:
    """Carry over or point out each default that the files leave in effect. Call this after the other translations."""
    settings = result.pending | result.settings
    carried = []
    for difference in DIFFERENCES:
        if difference.key in settings or not difference.applies(consul, settings):
            continue
        if difference.note:
            result.notes.append(f"{difference.source}: {difference.note}")
            if difference.key:
                result.pending[difference.key] = difference.value
        else:
            result.set(difference.source, difference.key, difference.value)
            carried.append(f"`{difference.key}`")
    if carried:
        result.notes.append(f"defaults: Consul's were kept for {', '.join(carried)}, because Shoal's differ.")
