"""Asks an agent what Prometheus needs to know about its cluster."""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain, zip_longest
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from shoal.api.native.answers import TargetGroupAnswer
from shoal.client.error import ClientError, RefusedError
from shoal.client.http import Client
from shoal.monitoring.discovery import COMMON_NAME, Lasting, Verification, find_lasting
from shoal.node.storage.pem_file import BUNDLE_SIZE_MAX, BadPem, all_certificates, read_certificates
from shoal.protocol.address import is_loopback, split_host_port

TARGETS_PATH: Final = "/v1/cluster/targets"
SOURCES_MIN: Final = 3
"""Discovery continues while two of its sources are down."""
SOURCES_MAX: Final = 5
"""Prometheus fetches the whole target list from each source at every refresh."""


@dataclass(frozen=True, slots=True)
class Agent:
    """An agent that offers its metrics."""

    id: str
    name: str
    datacenter: str
    address: str
    """The host:port of its HTTP listener."""
    uses_tls: bool
    is_failed: bool

    @property
    def discovery_url(self) -> str:
        scheme = "https" if self.uses_tls else "http"
        return f"{scheme}://{self.address}{TARGETS_PATH}"

    @property
    def is_on_loopback(self) -> bool:
        return is_loopback(urlsplit(self.discovery_url).hostname or "")


@dataclass(frozen=True, slots=True)
class Tls:
    """How Prometheus verifies the agents, and authenticates to them."""

    authorities: str
    """The CA certificates as PEM. Empty if they are unknown."""
    trusts_system: bool
    """Whether the system's CAs verified the agent, so that no CA file is needed."""
    needs_client_certificate: bool
    server_name: str = ""
    """The name to verify at a lasting address, if the certificates cannot have that address's own."""


@dataclass(frozen=True, slots=True)
class Survey:
    """A cluster, as far as it matters to Prometheus."""

    cluster_id: str
    agents: Sequence[Agent]
    sources: Sequence[Agent]
    """The agents from which Prometheus gets the list of targets. Empty if a lasting address is known to work."""
    omitted: Sequence[str]
    """The names of the live members that Prometheus cannot discover, except the dial-only ones, which it never can."""
    has_acl: bool
    has_operator_key: bool
    tls: Tls | None
    lasting: Sequence[Lasting] = ()
    """Sources of that list that outlive any one host."""


def survey_cluster(
    client: Client, ca_file: Path | None, *, has_client_certificate: bool, addresses: Sequence[str] = ()
) -> Survey:
    """Describe the cluster of an agent. `ca_file` and `has_client_certificate` tell how the client connects.

    Args:
        addresses: Where Prometheus always finds an agent, as HOST[:PORT]. By default, the seeds' names are tried.

    Raises:
        ClientError: if a request fails, the agent's view is incomplete, or no live agent offers its metrics.
    """
    agents = _list_agents(client)
    listing = client.members("alive", "suspect")
    has_ca = any(member.get("is_signer") for member in listing["members"])
    if has_ca:  # an agent of an earlier release also lists those that would get the token in cleartext
        agents = [agent for agent in agents if agent.uses_tls]
        if not agents:
            raise ClientError("no agent with TLS offers its metrics: run one with --offer-metrics and --http-tls-ca")
    sources = choose_sources(agents)
    if not sources:
        raise ClientError(
            "every agent that offers its metrics has failed: restart one, or run a live agent with --offer-metrics"
        )
    offering = {agent.id for agent in agents}
    expected = [member for member in listing["members"] if not member.get("is_dial_only")]
    security = client.status()["security"]
    tls = None
    if any(agent.uses_tls for agent in agents):
        authorities = _find_authorities(client, ca_file)
        trusts_system = not authorities and _is_verified_by_system(client)
        tls = Tls(authorities, trusts_system, has_client_certificate, COMMON_NAME if has_ca else "")
    verification = None if tls is None else Verification(tls.authorities, tls.server_name)
    _, port = split_host_port(sources[0].address)
    lasting = find_lasting(client, addresses, [agent.name for agent in agents], port, verification)
    return Survey(
        cluster_id=listing["cluster_id"],
        agents=agents,
        sources=() if any(one.is_confirmed for one in lasting) else sources,
        omitted=sorted(member["name"] for member in expected if member["id"] not in offering),
        has_acl=security["acl"],
        has_operator_key=security["operator_key"],
        tls=tls,
        lasting=lasting,
    )


def choose_sources(agents: Sequence[Agent]) -> list[Agent]:
    """Choose a few live agents, taking one from each datacenter in turn.

    The oldest come first, because they are the least likely to be retired, and so that the choice is stable as the
    cluster grows. IDs sort by age.
    """
    by_datacenter: dict[str, list[Agent]] = {}
    for agent in sorted(agents, key=lambda agent: agent.id):
        if not agent.is_failed:
            by_datacenter.setdefault(agent.datacenter.lower(), []).append(agent)
    in_turn = chain.from_iterable(zip_longest(*by_datacenter.values()))
    count = min(max(SOURCES_MIN, len(by_datacenter)), SOURCES_MAX)
    return [agent for agent in in_turn if agent is not None][:count]


def _list_agents(client: Client) -> list[Agent]:
    try:
        groups = client.request("GET", TARGETS_PATH, answer=Sequence[TargetGroupAnswer])  # type: ignore[type-abstract]
    except RefusedError as error:
        if error.code == "CATALOG_UNAVAILABLE":
            raise ClientError(f"{error}; try again later, or select another agent with --http URL") from None
        raise
    return [
        Agent(
            id=group["labels"].get("__meta_shoal_node_id", ""),
            name=group["labels"].get("__meta_shoal_node", ""),
            datacenter=group["labels"].get("__meta_shoal_datacenter", ""),
            address=address,
            uses_tls=group["labels"].get("__scheme__") == "https",
            is_failed=group["labels"].get("__meta_shoal_node_status") == "failed",
        )
        for group in groups
        for address in group["targets"]
    ]


def _find_authorities(client: Client, ca_file: Path | None) -> str:
    """Return the certificates in the client's CA file and that of the cluster's CA, without any key beside them."""
    try:
        pem = read_certificates(ca_file, BUNDLE_SIZE_MAX) if ca_file else ""
    except BadPem as error:
        raise ClientError(f"--ca-file: {error}") from None
    try:
        pem += "\n" + (client.keys().get("ca_certificate") or "")
    except RefusedError as error:
        lacks_admin_token = error.status in (401, 403)
        if not lacks_admin_token:
            raise
    return "".join(dict.fromkeys(all_certificates(pem)))


def _is_verified_by_system(client: Client) -> bool:
    is_pinned = client.find_certificate is not None and client.find_certificate() is not None
    return client.url.startswith("https://") and not is_pinned
