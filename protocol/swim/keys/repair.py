"""Anti-entropy for cluster keys: find members that missed a key change, and send it to them.

The view hash does not cover keys, so a member with old keys triggers no sync. The author of a change cannot be relied
on either: it may not know the member yet, or may be gone. Every node therefore checks the members that it exchanges
probes with, in two cases:

* A datagram names a different newest key than this node has. That reveals a missed add.
* This node's own keys have changed. A missed use or retire does not show in datagrams, so it checks a sample.

A check asks the member which keys it holds, and then sends the changes that `KeySharing.may_have` allows. It is
repeated with backoff until the member lacks nothing. Once all members agree, nothing is sent.
"""

from collections.abc import Sequence
from math import inf

import msgspec

from shoal.protocol.bounded import back_off
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.keys.sharing import ANSWER_LONGEST_S, KeySharing
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ack, KeysShown, Message, Ping

SAMPLE_MAX = 32
"""Members that each node checks after its keys change. A member escapes all samples with a probability of e^-32."""
BACKOFF_FIRST_S = 1.0
BACKOFF_LONGEST_S = 16.0
"""A member may reject a change for a while, for example until it has known the issuer for a minute."""


class _Check(msgspec.Struct):
    """The progress of checking one member."""

    newest_key_id: bytes
    """The newest key ID in the member's datagrams when the check began."""
    due_at: float = -inf
    """When to ask again; infinite once it lacks nothing."""
    asked_at: float = -inf
    backoff_s: float = BACKOFF_FIRST_S


class KeyRepair:
    """Checks and repairs the keys of probe partners. It has no timer, because probe traffic drives it."""

    def __init__(self, context: Context, keys: KeySharing) -> None:
        self._context = context
        self._keys = keys
        self._changed_at = keys.changed_at
        self._checks: dict[MemberId, _Check] = {}
        """At most one per member, since this node's keys last changed."""

    def handle_packet(self, now: float, sender: MemberId, messages: Sequence[Message], newest_key_id: bytes) -> None:
        """Start or continue the check of a packet's sender, after the packet has been handled."""
        context = self._context
        keys = self._keys
        if self._changed_at != keys.changed_at:
            self._changed_at = keys.changed_at
            self._checks.clear()
        check = self._checks.get(sender)
        if check is None or check.newest_key_id != newest_key_id:
            is_sampled = self._changed_at > -inf and len(self._checks) < SAMPLE_MAX
            if check is None and newest_key_id == keys.newest_key_id and not is_sampled:
                return
            check = _Check(newest_key_id)
        if check.due_at == inf or context.standing.has_left or not context.membership.is_live(sender):
            return
        kinds = set(map(type, messages))
        if KeysShown in kinds and now - check.asked_at <= ANSWER_LONGEST_S:
            self._handle_answer(now, sender, check)
        elif Ping in kinds or Ack in kinds:
            self._ask_if_due(now, sender, check)

    def _ask_if_due(self, now: float, peer: MemberId, check: _Check) -> None:
        """Ask a member for its keys, once the usual delivery of the latest change has had a probe interval."""
        if now >= max(check.due_at, self._changed_at + self._context.settings.probe_interval_s):
            self._prune()
            self._checks[peer] = check
            self._keys.may_differ = True
            check.asked_at = now
            check.due_at = now + check.backoff_s
            check.backoff_s = back_off(check.backoff_s, BACKOFF_LONGEST_S)
            self._keys.ask(now, peer)

    def _handle_answer(self, now: float, peer: MemberId, check: _Check) -> None:
        check.asked_at = -inf
        if self._keys.is_behind(peer):
            self._keys.send_to(now, peer)
        else:
            check.due_at = inf

    def _prune(self) -> None:
        """Drop the checks of former members once they outnumber the list."""
        membership = self._context.membership
        if len(self._checks) > 2 * len(membership):
            self._checks = {id: check for id, check in self._checks.items() if membership.get(id) is not None}
