"""The replayer resends other members' outdated statements."""

from shoal.protocol.wire.message import Claim
from shoal.simulations.attackers.attacker import Attacker

CLAIMS_EACH = 4
AGES_S = (0, 1, 60, 3_600, 86_399)


class Replayer(Attacker):
    """Captures the records, accusations and evictions that it receives, and keeps resending them."""

    kind = "replayer"

    def prepare(self) -> None:
        for member in self.node.engine.membership:
            self.received_claims.append(Claim(member.record))

    def send_next(self) -> None:
        """Send one node some old statements, with arbitrary ages."""
        target = self.next_target()
        if target is None or not self.received_claims:
            return
        old = [self.received_claims[self.rng.randrange(len(self.received_claims))] for _ in range(CLAIMS_EACH)]
        self.send_claims(target, [Claim(claim.statement, self.rng.choice(AGES_S)) for claim in old])
