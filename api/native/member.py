"""Serializes members, and caches the JSON across requests."""

from collections.abc import Callable
from math import inf
from typing import Final

import trio
from msgspec import Raw, to_builtins

from shoal.api.facade import Facade
from shoal.api.facade.catalog import TopicWatch
from shoal.api.facade.members import MemberView
from shoal.api.http.encoding import JsonList, encode_json, format_moment
from shoal.api.native.answers import MemberAnswer
from shoal.api.native.service import maintenance_answer
from shoal.node.runtime.scheduler import Steps, gather
from shoal.protocol.catalog.check import Check

AGE_MAX_S: Final = 1.0
"""The cache lifetime. Round-trip times and the count of agreeing members change without a new generation."""


class MemberTexts:
    """Caches the JSON of each member, so that a filtered request only has to select entries."""

    def __init__(self, facade: Facade) -> None:
        self._facade = facade
        self._members: list[tuple[MemberView, Raw]] = []
        self._whole = Raw(b"[]")
        self._generation = (-1, -1)
        self._made_at = -inf
        self.agreeing = 1
        """The number of members that shared our view when the cache was filled."""

    def choose(self, is_wanted: Callable[[MemberView], bool] | None, is_pretty: bool) -> Steps[Raw | JsonList]:
        """Return the JSON list of the members that match, or of all members if `is_wanted` is None."""
        catalog = self._facade.catalog
        generation = (self._facade.generation, catalog.index(TopicWatch("availability")))
        if generation != self._generation or trio.current_time() - self._made_at > AGE_MAX_S:
            agreeing = self._facade.members.agreeing
            members = yield from gather(
                (one, Raw(encode_json(member_answer(one, catalog.node_maintenance(one.id)))))
                for one in self._facade.members.all()
            )
            self._members = members
            self._whole = Raw(b"[%b]" % b",".join([text for _, text in members]))
            self._generation = generation
            self._made_at = trio.current_time()
            self.agreeing = agreeing
        if is_wanted is None and not is_pretty:
            return self._whole
        chosen = yield from gather(self._members, lambda pair: is_wanted is None or is_wanted(pair[0]))
        return JsonList(text for _, text in chosen)


def member_answer(member: MemberView, maintenance: Check | None) -> MemberAnswer:
    """Return one member with all that is known of it."""
    low, high, current = member.protocol_range
    answer: MemberAnswer = {
        "id": member.id,
        "name": member.name,
        "region": member.region,
        "datacenter": member.datacenter,
        "address": str(member.address),
        "status": member.status,
        "tags": dict(member.tags),
        "incarnation": member.incarnation,
        "public_key": member.public_key,
        "protocol": {"min": low, "max": high, "current": current},
        "version": member.version,
        "license_id": member.license_id,
        "display_name": member.display_name,
        "is_local": member.is_local,
        "changed_at": format_moment(member.since),
        "first_seen_at": format_moment(member.first_seen),
        "created_at": format_moment(member.created_at / 1000),
        "rtt_s": member.rtt_s,
        "coordinate": to_builtins(member.coordinate),
        "maintenance": maintenance_answer(maintenance),
        "restarting_until": None if member.restarting_until is None else format_moment(member.restarting_until),
    }
    if member.is_signer:
        answer["is_signer"] = True
    if member.is_ephemeral:
        answer["is_ephemeral"] = True
    if member.is_dial_only:
        answer["is_dial_only"] = True
        answer["gateways"] = member.gateways
    return answer
