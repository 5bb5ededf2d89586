"""Tells the operator when an address template could select more than one address of this machine.

Consul's choice depends on details of interface order and routing that Shoal does not reproduce. For example, with
default routes through both eth0 and a VPN, the two may disagree about `{{ GetPrivateIP }}`. The import therefore lists
every candidate beside its own choice, so that the operator can correct it.
"""

from contextlib import suppress

from shoal.node.config.consul.host_addresses import HostAddress, list_addresses
from shoal.node.config.consul.sockaddr import TEMPLATE, expand, find_candidates
from shoal.node.config.interface import interface_host
from shoal.node.config.translation import Translation


def report_candidates(source: str, key: str, text: str, result: Translation, *, is_used: bool) -> None:
    """Add a note for each template in `text` that has several candidates.

    `source` is the other product's key, and `key` is Shoal's. `is_used` is false if the value was left out.
    """
    for template in TEMPLATE.finditer(text):
        chosen = "none of them"
        if is_used:
            with suppress(ValueError):  # one template of several may select nothing
                chosen = ", ".join(expand(template[0]))
        _add_note(source, key, find_candidates(template[1]), chosen, result)


def report_interface_candidates(source: str, key: str, interface: str, result: Translation) -> None:
    """Add the same note for a `GetInterfaceIP` template that became an interface name."""
    candidates = find_candidates(f'GetInterfaceIP "{interface}"')
    _add_note(source, key, candidates, _describe_interface(interface), result)


def report_serf_interface(interface: str, result: Translation) -> None:
    """Add the same note for Serf's `interface`, which is an exact name and not a pattern."""
    with suppress(ValueError):  # the interfaces cannot be listed, and the caller reports that `bind` is unusable
        candidates = [one for one in list_addresses() if one.interface == interface and not one.ip.is_link_local]
        _add_note("interface", "bind", candidates, _describe_interface(interface), result)


def _describe_interface(interface: str) -> str:
    description = f"the interface {interface}"
    with suppress(ValueError):
        if host := interface_host(interface):
            description += f", currently {host}"
    return description


def _add_note(source: str, key: str, candidates: list[HostAddress], chosen: str, result: Translation) -> None:
    if len(candidates) <= 1:
        return
    listed = ", ".join(f"{one.ip} ({one.interface})" for one in candidates)
    note = (
        f"{source} has several candidates on this machine: {listed}. The import chose {chosen}, which may differ "
        f"from what your current agent uses. To change that, put the right address in `{key}`."
    )
    if note not in result.notes:  # HTTP and HTTPS may share a template
        result.notes.append(note)
