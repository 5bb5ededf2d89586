"""The flooder sends an endless stream of validly signed messages."""

from collections import deque
from collections.abc import Callable

from shoal.protocol.ulid import ULID_SIZE, MemberId
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KeyStep
from shoal.protocol.wire.message import Claim, Message, Ping, PingReq
from shoal.protocol.wire.statement import TAG_VALUE_LENGTH_MAX
from shoal.simulations.attackers.attacker import FOCUS, Attacker
from shoal.simulations.attackers.signer import Signer
from shoal.simulations.world import EPOCH_MS, Node

CROWD_MAX = 12
"""Maximum number of live fake members.

They neither answer nor relay, which slows probing eightfold: four nodes need over five minutes to clear 48 of them.
"""
PINGS_EACH = 8
"""Messages per packet. An honest node sends one."""
REVOCATIONS_EACH = 4
"""Revocations in one datagram."""


class Flooder(Attacker):
    """Cycles through pings, relay requests, new members, record updates, accusations, keys and revocations."""

    kind = "flooder"

    def prepare(self) -> None:
        """Create one permanent fake member, which keeps changing its record."""
        self._serial = 0
        self._talker = self.make_signer(0)
        self._crowd: deque[Signer] = deque()
        self._kinds: tuple[Callable[[Node], None], ...] = (
            self._ping,
            self._ask_to_relay,
            self._introduce,
            self._rename,
            self._accuse,
            self._add_keys,
            self._revoke,
        )

    def send_next(self) -> None:
        target = self.next_target()
        if target is not None:
            self.rng.choice(self._kinds)(target)

    def _ping(self, target: Node) -> None:
        """Send many pings at once, under its own ID or a fake one."""
        self.counts["pings"] += PINGS_EACH
        pings: tuple[Message, ...] = tuple(Ping(self.rng.getrandbits(32)) for _ in range(PINGS_EACH))
        self.send_claims(target, [], pings, self.rng.choice(self._crowd) if self._crowd else None)

    def _ask_to_relay(self, target: Node) -> None:
        """Ask for many relayed pings to one victim."""
        for victim in self.victims(1):
            self.counts["ping_reqs"] += 1
            self.send_claims(target, [], (PingReq(self.rng.getrandbits(32), victim.id, 60_000),))

    def _introduce(self, target: Node) -> None:
        """Announce one more fake member; above the limit, the oldest leaves."""
        self._serial += 1
        newcomer = self.make_signer(self._serial)
        self.signers.append(newcomer)
        self._crowd.append(newcomer)
        claims = [Claim(newcomer.record(newcomer.incarnation))]
        if len(self._crowd) > CROWD_MAX:
            oldest = self._crowd.popleft()
            claims.append(Claim(oldest.record(oldest.incarnation + 1, has_left=True)))
        self.send_claims(target, claims, signer=newcomer)

    def _rename(self, target: Node) -> None:
        """Publish another maximum-size record for the same member."""
        talker = self._talker
        talker.incarnation += 1
        tags = {"serial": f"{talker.incarnation:0>{TAG_VALUE_LENGTH_MAX}}"}
        self.send_claims(target, [Claim(talker.record(talker.incarnation, tags=tags))])

    def _accuse(self, target: Node) -> None:
        """Fill a datagram with accusations, under its own ID or a fake one."""
        signer = self.own_signer if self.rng.random() < 0.5 else self.rng.choice(self.signers)
        victims = self.victims(FOCUS)
        claims = [Claim(signer.accuse(victim.id, self.held_incarnation(target, victim))) for victim in victims]
        self.send_claims(target, claims)

    def _add_keys(self, target: Node) -> None:
        """Fill a datagram with new cluster keys, under its own ID or a fake one."""
        signer = self.own_signer if self.rng.random() < 0.5 else self.rng.choice(self.signers)
        version = EPOCH_MS + int(self.world.now * 1000)
        keys = [
            signer.change_keys(KeyStep.ADD, version, self.rng.randbytes(CLUSTER_KEY_SIZE))
            for _ in range(REVOCATIONS_EACH)
        ]
        self.counts["keys"] += len(keys)
        self.send_claims(target, [Claim(key) for key in keys])

    def _revoke(self, target: Node) -> None:
        """Fill a datagram with revocations and reinstatements of unused IDs.

        It could also revoke real members, as any member may unless an operator key is set.
        """
        version = EPOCH_MS + int(self.world.now * 1000)
        words = [
            self.own_signer.revoke(MemberId(self.rng.randbytes(ULID_SIZE)), version, revoked=self.rng.random() < 0.5)
            for _ in range(REVOCATIONS_EACH)
        ]
        self.send_claims(target, [Claim(word) for word in words])
