"""The note about hosts that the members have rejected lately for lack of the cluster key.

Such a host may be a reaped member that has missed a rotation, and then nothing else in the cluster shows that it is
running. But anyone who can reach the gossip port can be rejected, so this never affects the verdict.
"""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from shoal.api.facade.status.finding import Kind, describe_duration, list_names
from shoal.api.facade.status.report import REJECTED_HOSTS_MAX, Report
from shoal.node.node import Node

NOTICE_S: Final = 900.0
"""How long a rejection is reported. A host that has been locked out for a month still retries more often than this."""


def find_rejected_hosts(node: Node) -> tuple[str, ...]:
    """Return the IP addresses that this node has rejected lately, without those at which a member has joined since."""
    rejected_at = node.streams.rejected_hosts.recent(node.driver.now - NOTICE_S)
    if not rejected_at:
        return ()
    for member in node.membership:
        host = member.address.host
        if member.address.is_dialable and host in rejected_at and member.since >= rejected_at[host]:
            del rejected_at[host]
    return tuple(islice(rejected_at, REJECTED_HOSTS_MAX))


def rejection_notes(node: Node, reports: Mapping[str, Report]) -> Iterator[str]:
    """Name the rejected hosts. A node that is out of its cluster has the wrong key itself, and is not believed."""
    hosts = {host for report in reports.values() if not report.has(Kind.NOT_JOINED) for host in report.rejected_hosts}
    if not hosts:
        return
    former_names: dict[str, list[str]] = {host: [] for host in hosts}
    for contact in node.member_list.reaped.contacts():
        if contact.address.is_dialable and contact.address.host in hosts:
            former_names[contact.address.host].append(contact.name)
    shown = (f"{host} (formerly {list_names(names)})" if names else host for host, names in former_names.items())
    yield (
        f"Rejected in the last {describe_duration(NOTICE_S)} for lack of the cluster key: {list_names(shown)}. "
        "If such a host has missed a key rotation, restart it with a new join token or a current key file."
    )
