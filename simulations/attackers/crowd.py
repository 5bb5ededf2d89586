"""A Sybil attack: one attacker creates hundreds of fake members that answer every ping and send nothing else."""

from collections import deque

from shoal.protocol.swim.effects import Send
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ack, Claim, Message, Nack, Ping, PingReq
from shoal.simulations.attackers.attacker import Attacker, in_datagrams
from shoal.simulations.attackers.signer import Signer
from shoal.simulations.world import Node, Step

REST_S = 2.0
"""Time from the last fake member's leave to the end of the attack."""


class Crowd(Attacker):
    """Announces `focus` fake members, answers pings for them, and makes them leave at the end."""

    kind = "crowd"

    def prepare(self) -> None:
        self._crowd: dict[MemberId, Signer] = {}
        for serial in range(self._focus):
            signer = self.make_signer(serial)
            self._crowd[signer.id] = signer
        self._queue = self._for_all([Claim(signer.record(signer.incarnation)) for signer in self._crowd.values()])
        halfway = (self.world.now + self.ends_at) / 2
        self._parts_at = max(halfway, self.ends_at - len(self._queue) / self.pace - REST_S)

    def _for_all(self, claims: list[Claim]) -> deque[tuple[Node, tuple[Claim, ...]]]:
        return deque((target, part) for part in in_datagrams(claims) for target in self.others())

    def send_next(self) -> None:
        """Send one node a batch of joining records, or leave records near the end of the attack."""
        if self._crowd and self.world.now >= self._parts_at:
            leaves = [Claim(signer.record(signer.incarnation + 1, has_left=True)) for signer in self._crowd.values()]
            self._crowd = {}
            self._queue = self._for_all(leaves)
        if self._queue:
            target, claims = self._queue.popleft()
            self.send_claims(target, list(claims))

    def see_step(self, step: Step) -> None:
        """Answer on behalf of a fake member, claiming to share the sender's view."""
        super().see_step(step)
        for effect in step.effects:
            if isinstance(effect, Send) and (signer := self._crowd.get(effect.to)) is not None and self.is_active:
                possible = (_answer(step.node, message) for message in effect.packet.messages)
                answers = tuple(answer for answer in possible if answer is not None)
                if answers:
                    self.counts["answers"] += 1
                    self.send_claims(step.node, [], answers, signer)


def _answer(asker: Node, message: Message) -> Message | None:
    if isinstance(message, Ping):
        return Ack(message.number, asker.engine.membership.hash.hint)
    return Nack(message.number) if isinstance(message, PingReq) else None
