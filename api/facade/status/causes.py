"""The causes that call for other advice than their finding's kind does.

A node that is `not-joined` should usually run `shoal join`. That fails if the node was revoked or has the wrong key, so
its report also gives the cause as a value.
"""

from enum import StrEnum
from typing import Final


class ProblemCause(StrEnum):
    """The values appear in reports. A reader ignores one that it does not know."""

    WRONG_KEY = "wrong-key"
    REVOKED = "revoked"
    REPLACED = "replaced"
    NO_SIGNER = "no-signer"
    """Its advice depends on how this node was started; see `certificates`."""


CAUSE_ADVICE: Final[dict[str, str]] = {
    ProblemCause.WRONG_KEY: (
        "If that address belongs to this cluster, restart this node with a copy of a member's cluster.key, "
        "or with a token from `shoal join-token create`."
    ),
    ProblemCause.REVOKED: (
        "To readmit it, run `shoal peers add ADDRESS` with its address on a member. "
        'If the cluster has an operator key or a new cluster key, follow "Readmit a revoked node" in the manual. '
        "If it is meant to stay out, stop its agent."
    ),
    ProblemCause.REPLACED: "If the replacement is meant to stay, stop this agent and retire its host.",
}
