"""Advice about automatic TLS that depends on how this node was started."""

from collections.abc import Iterator
from dataclasses import replace

from shoal.api.facade.status.finding import Finding, Kind
from shoal.node.node import Node
from shoal.node.tls.authority import NO_SIGNER, key_locations, systemd_key_file


def fit_advice(node: Node, finding: Finding, *, can_reload: bool) -> Finding:
    """Say how to make this node a signer, if the finding calls for one. Any host will do."""
    if finding.kind not in (Kind.NO_SIGNER, Kind.CERTIFICATE_NOT_RENEWED) or node.authority is None:
        return finding
    if finding.kind == Kind.CERTIFICATE_NOT_RENEWED and NO_SIGNER not in finding.summary:
        return finding
    if not can_reload:
        step = "restart its program"
    elif systemd_key_file():
        step = "run `systemctl restart shoal` there"
    else:
        step = "run `shoal reload` there"
    path = systemd_key_file() or key_locations(node.config)[0].absolute()
    advice = (
        f"Bring a signer back, or copy ca.key to {path} on {node.config.name} "
        f'with mode 600, and {step}. If the key is lost, follow "Replace the CA" on the TLS page of the manual.'
    )
    encodable = advice.encode(errors="replace").decode()  # a file name need not be valid Unicode
    return replace(finding, specific_advice=encodable.replace("{", "{{").replace("}", "}}"))


def domain_notes(domains: list[str]) -> Iterator[str]:
    """Explain that certificates have no names in these DNS domains."""
    if domains:
        yield f"The CA cannot sign names under {', '.join(domains)}: clients verify an address or NAME.node.consul."
