"""The malicious watcher: abuses watch connections in both directions."""

from shoal.protocol.purpose import Purpose
from shoal.protocol.wire.message import Claim
from shoal.simulations.attackers.attacker import Attacker


class MaliciousWatcher(Attacker):
    """Hangs up on its watchers, accuses the members that it watches, and opens watch connections to everybody."""

    kind = "watcher"

    def send_next(self) -> None:
        watches = self.node.engine.watches
        while watches.watchers:
            self.counts["hangups"] += 1
            self.close(watches.watchers.popitem()[1])
        target = self.next_target()
        if target is None:
            return
        self.dial(target, Purpose.WATCH)
        victims = [victim for id in watches.watched if (victim := self.world.find(id)) is not None]
        if victims:
            accuse = self.own_signer.accuse
            self.send_claims(target, [Claim(accuse(it.id, self.held_incarnation(target, it))) for it in victims])
