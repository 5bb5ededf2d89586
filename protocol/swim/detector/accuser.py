"""Signs this node's statements against other members. The caller applies and broadcasts them."""

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context, Sign
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Accusation, Eviction, encode_accusation, encode_eviction


class Accuser:
    """Accusations and evictions in this node's name."""

    def __init__(self, context: Context, sign: Sign) -> None:
        self._context = context
        self._sign = sign

    def accuse(self, member: Member, *, host_silent: bool) -> Accusation:
        """Sign an accusation against a member's current incarnation."""
        fields = (self._context.own_id, member.id, member.record.incarnation, host_silent)
        body = encode_accusation(*fields)
        return Accusation(self._sign(body) + body, *fields)

    def evict(self, now: float, member: Member, *, prune: bool) -> Claim:
        """Sign an eviction, which turns a member's failure into a leave."""
        fields = (self._context.own_id, member.id, member.record.incarnation, prune)
        body = encode_eviction(*fields)
        age_s = 0 if member.is_live else member.age_s(now)
        return Claim(Eviction(self._sign(body) + body, *fields), age_s)

    def endorse(self, now: float, id: MemberId) -> list[Claim]:
        """Sign equivalents of the statements against a failed member whose authors are no longer listed.

        A peer that never met an author lacks its key, and would take the member for alive, or for failed instead of
        left. The equivalents need not be stored, because the view hash does not cover authors.
        """
        get = self._context.membership.get
        member = get(id)
        if member is None or member.serf_status is Status.ALIVE or member.record.has_left:
            return []
        accusations = member.entry.accusations
        eviction = member.entry.eviction
        age_s = member.age_s(min(now, member.gone_at + self._context.settings.reap_after_s - 1))  # as `claims_about`
        claims = []
        if all(get(one.accuser) is None for one in accusations):
            host_silent = all(one.host_silent for one in accusations)
            claims.append(Claim(self.accuse(member, host_silent=host_silent), age_s))
        if eviction is not None and get(eviction.issuer) is None:
            claims.append(Claim(self.evict(now, member, prune=eviction.prune).statement, age_s))
        return claims
