"""Ground truth: the newest revocation of each ID that any node has merged. Nodes cannot see it."""

from shoal.protocol.swim.members.revocations import revocation_rank
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Revocation


class RevocationTruth:
    """Revocations by subject. A revocation that was lost with its issuer counts as well."""

    def __init__(self) -> None:
        self._newest: dict[MemberId, Revocation] = {}

    def __len__(self) -> int:
        return len(self._newest)

    def add(self, revocation: Revocation) -> None:
        """Store a revocation, if it is the newest of its subject."""
        held = self._newest.get(revocation.subject)
        if held is None or revocation_rank(revocation) > revocation_rank(held):
            self._newest[revocation.subject] = revocation

    def get(self, id: MemberId) -> Revocation | None:
        """Return the newest revocation of an ID."""
        return self._newest.get(id)

    def is_revoked(self, id: MemberId) -> bool:
        """Return whether an ID is revoked and has not been reinstated."""
        held = self._newest.get(id)
        return held is not None and held.revoked
