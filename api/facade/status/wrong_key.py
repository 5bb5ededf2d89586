"""What status says about a wrong cluster key, on the host that has it and on the members that reject it."""

from dataclasses import replace
from typing import Final

from shoal.api.facade.status.finding import Finding, Kind
from shoal.protocol.refusal import KEY_REMEDY, LACKS_KEY

REJECTED_ADVICE: Final = (
    "If that address belongs to this cluster, restart this node with a copy of a member's cluster.key, "
    "or with a token from `shoal join-token create`."
)
FAILED_ADVICE: Final = (
    "If the host was re-imaged or has missed a key rotation, `shoal status` on it says how to correct its key. "
    "If another machine has its address now, run `shoal force-leave {member}`."
)
"""For a failed member at whose IP address a node with another key is running."""


def drop_remedy(reason: str) -> str:
    """Remove the remedy from each rejection for a wrong key, so that the rest fits into a report."""
    return reason.replace(KEY_REMEDY, "")


def advise_on_key(finding: Finding) -> Finding:
    """Replace the general advice for a failed join if a peer has rejected this node's key."""
    if finding.kind == Kind.NOT_JOINED and LACKS_KEY in finding.summary:
        return replace(finding, specific_advice=REJECTED_ADVICE)
    return finding
