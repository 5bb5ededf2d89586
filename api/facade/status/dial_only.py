"""The findings about dial-only members, and the evidence that does not count for them.

Nobody dials such a member, so its address is never at fault. It can lack a gateway, and its services can be listed at
an address that is valid only on its own network.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from ipaddress import ip_address
from typing import Final

import msgspec

from shoal.api.facade.members import Members, MemberView
from shoal.api.facade.status.finding import Finding, Kind, list_names
from shoal.api.facade.status.report import Report
from shoal.node.node import Node
from shoal.protocol.address import is_loopback, pack_host
from shoal.protocol.catalog.dns import METRICS_ID
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.ulid import MemberId, format_ulid, parse_ulid

LINK_NOTICE_INTERVALS: Final = 5
"""Probe intervals without a link before a node reports it. Joining or replacing both gateways takes about one."""


def explain_missing_gateway(node: Node, members: Members) -> str:
    """Say why this node has no link, as a clause. Return an empty string if it has one, or needs none."""
    if node.address.is_dialable or node.uplinks.gateways:
        return ""
    local = members.local()
    peers = [one for one in members.all() if not one.is_local and one.status is not Status.LEFT]
    if not peers or local.status is Status.LEFT:
        return ""
    # Only a member is given a link, so the time before a join does not count.
    lacked_since = max(node.unix_time(node.uplinks.lost_at), local.since, min(one.first_seen for one in peers))
    notice_s = LINK_NOTICE_INTERVALS * node.engine.context.settings.probe_interval_s
    if node.unix_time(node.driver.now) - lacked_since < notice_s and not node.completeness.has_lost_cluster:
        return ""

    dialable = [one for one in peers if not one.is_dial_only]
    capable = [one.name for one in dialable if one.can_forward]
    if not dialable:
        reason = "all other members are dial-only too"
    elif not capable:
        reason = f"no member that it can dial offers to be one ({list_names(one.name for one in dialable)})"
    else:
        reason = f"every member that could be one is down or unreachable ({list_names(capable)})"
    effect = "Nothing reaches it"
    if len(dialable) < len(peers):
        effect += ", and it cannot tell whether other dial-only members are alive"
    return f"no gateway, because {reason}. {effect}"


def without_live_gateway(live: Sequence[MemberView]) -> set[str]:
    """Return the IDs of the live dial-only members whose records name no live gateway."""
    ids = {member.id for member in live}
    return {one.id for one in live if one.is_dial_only and ids.isdisjoint(map(format_ulid, one.address.gateways))}


def gateway_finding(members: Sequence[MemberView]) -> Finding:
    """Return the finding for dial-only members that do not respond, and name no live gateway."""
    names = tuple(member.name for member in members)
    gateways = {name for member in members for name in member.gateways}
    reason = f"the last ones are down ({list_names(gateways)})" if gateways else "none was announced"
    return Finding(Kind.NO_GATEWAY, f"{list_names(names)}: no live gateway, because {reason}.", names)


def without_indirect_paths(reports: Mapping[str, Report], dial_only: set[str]) -> dict[str, Report]:
    """Drop the results that would blame the network for a path that does not exist. All members are given by ID.

    A connection to a dial-only member tests the paths to its gateways, which are reported in their own right.
    """
    cleaned = dict(reports)
    for id, report in reports.items() if dial_only else ():
        reach = {peer: found for peer, found in report.reach.items() if peer not in dial_only}
        cleaned[id] = msgspec.structs.replace(report, reach=reach)
    return cleaned


def find_unreachable_services(node: Node, live: Sequence[MemberView], reports: Mapping[str, Report]) -> list[Finding]:
    """Find the services of dial-only members that lookups on other networks return.

    Lookups stay within a datacenter. One that has only dial-only members is taken to be a site, whose hosts reach each
    other. A member on loopback shares its machine with the whole cluster.
    """
    mixed = {member.datacenter.lower() for member in live if not member.is_dial_only}
    hosts: defaultdict[str, set[str]] = defaultdict(set)
    for member in live:
        if not member.is_dial_only or member.datacenter.lower() not in mixed or is_loopback(member.address.host):
            continue
        # Without a report, the benefit of the doubt goes to the address.
        is_private = member.id in reports and not reports[member.id].has_advertise
        for listed in node.catalog.of(MemberId(parse_ulid(member.id))).services.values():
            if _is_unreachable(listed.value, member.address.host, is_private=is_private):
                hosts[listed.value.name].add(member.name)

    findings = []
    for name, members in sorted(hosts.items()):
        summary = f"Service {name} is listed at an address that is valid only at dial-only {list_names(members)}."
        findings.append(Finding(Kind.SERVICE_UNREACHABLE, summary, tuple(sorted(members)), (name,)))
    return findings


def _is_unreachable(service: Service, node_host: str, *, is_private: bool) -> bool:
    """Any other address than the node's was chosen by the operator, and may be that of a VPN or a forwarded port."""
    if not service.port or service.id == METRICS_ID:  # nobody connects to the one, and Prometheus is spared the other
        return False
    host = service.address.strip("[]") or node_host
    packed = pack_host(host)
    is_nodes = bool(packed) and (packed == pack_host(node_host) or ip_address(packed).is_unspecified)
    return is_loopback(host) or (is_nodes and is_private)
