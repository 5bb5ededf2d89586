"""Signature verification. Every statement from the network passes through here before the engine sees it."""

from collections import OrderedDict
from collections.abc import Callable

from nacl.bindings.crypto_sign import crypto_sign_open
from nacl.exceptions import CryptoError

from shoal.protocol.bounded import put_bounded
from shoal.protocol.error import BadSignature, MalformedMessage
from shoal.protocol.security.identity import commits, derive_member_id, exchange_key
from shoal.protocol.security.receipts import Receipts
from shoal.protocol.ulid import ClusterId, MemberId, format_ulid
from shoal.protocol.wire.key_change import KeyChange
from shoal.protocol.wire.segment import Segment, decode_segment
from shoal.protocol.wire.statement import (
    SIGNATURE_SIZE,
    Record,
    Revocation,
    Statement,
    UnknownStatement,
    decode_statement,
    statement_author,
    statement_text,
)

REMEMBERED_MAX = 8_192
"""Cached verified statements: the records and accusations of about 4,000 members. That is up to 13 MB under a flood,
and normally much less, because the member list shares the objects."""

DISPUTED_MAX = 256
"""Remembered ids for which two keys were seen. Creating such a collision takes about 2**40 hashes."""

SHOWN_MAX = 1_024
"""Remembered keys from recently verified records of unknown members. This exceeds what one sync frame holds."""

REVOCATION_AHEAD_MAX_MS = 100 * 365 * 86_400_000
"""How far in the future a revocation may be dated: a century. The limit only has to keep versions far from the maximum,
at which a revocation could never be superseded. A tighter one would make a node with a wrong clock ignore
revocations."""

LookupKey = Callable[[MemberId], bytes | None]
"""Returns the known public key for an ID, including this node's own, or None."""


def is_signed(signature: bytes, text: bytes, public_key: bytes) -> bool:
    """Return whether the owner of `public_key` signed `text` (about 47 us)."""
    try:
        crypto_sign_open(signature + text, public_key)
    except CryptoError:
        return False
    return True


class Verifier:
    """Decodes and verifies raw statements, and caches the results.

    Verification takes 47 us, and a cache hit well under 1 us.
    """

    def __init__(
        self,
        cluster_id: ClusterId,
        lookup_key: LookupKey,
        remembered_max: int = REMEMBERED_MAX,
        *,
        unix_ms: Callable[[], int] | None = None,
        operator_key: bytes | None = None,
        check: Callable[[bytes, bytes, bytes], bool] = is_signed,
    ) -> None:
        """Create a verifier for one cluster.

        With `operator_key`, only that key may sign revocations and key changes. `unix_ms` is the clock for checking the
        dates of revocations, which are unchecked without it. The simulator passes `check` to share signature checks
        between nodes.
        """
        self._cluster_id = cluster_id
        self._lookup_key = lookup_key
        self._unix_ms = unix_ms
        self._operator_key = operator_key
        self.check = check
        self.receipts: Receipts | None = None
        """Tells which signatures an earlier run of this node has accepted. Those are not checked again."""
        self.operator_id = None if operator_key is None else derive_member_id(operator_key, 0)
        """The id under which the operator's key signs, if there is one."""
        self._remembered_max = remembered_max
        self._remembered: OrderedDict[bytes, Statement] = OrderedDict()
        self._disputed: OrderedDict[MemberId, None] = OrderedDict()
        """Ids that match two keys. Honest members may relay statements signed with the one that we don't have."""
        self._shown: OrderedDict[MemberId, bytes] = OrderedDict()
        """Keys of unknown members, from their own records. A frame is verified before any of it is merged, and a
        newcomer's first frame contains accusations along with their authors' records."""
        self.verified_count = 0
        """Signatures verified successfully, or accepted with a receipt."""
        self.recalled_count = 0
        """Cache hits."""
        self.unknown_count = 0
        """Statements of kinds that only later versions know."""

    def recall(self, raw: bytes) -> Statement | None:
        """Return the cached statement for these bytes, if any."""
        statement = self._remembered.get(raw)
        if statement is not None:
            self._remembered.move_to_end(raw)
            self.recalled_count += 1
        return statement

    def open_statement(self, raw: bytes) -> Statement | None:
        """Return the verified statement, or None if it must be ignored without blaming the sender.

        The result is None for:

        * a statement by an unknown author, or of a kind that only later versions know
        * a revocation or key change from an unauthorized signer, or with an invalid date
        * a valid record with a different key than the known one, and from then on anything signed with that key. An id
          contains only 80 bits of its key's hash, so one attacker can create two keys for it, and honest members may
          know the other one.

        Raises:
            MalformedMessage: a field has the wrong type or exceeds its limit.
            BadSignature: the signature is invalid.
        """
        known = self.recall(raw)
        if known is not None:
            return known
        try:
            statement = decode_statement(raw)
        except UnknownStatement:
            self.unknown_count += 1
            return None
        author = statement_author(statement)
        if isinstance(statement, Revocation | KeyChange):
            held = key = self._issuer_key(statement)
        else:
            held = self._lookup_key(author)
            key = (
                self._record_key(statement, held) if isinstance(statement, Record) else held or self._shown.get(author)
            )
        if key is None:
            return None
        has_receipt = self.receipts is not None and self.receipts.covers(raw, key)
        if not (has_receipt or self._is_signed_with(raw, key)):
            if author in self._disputed or (held is None and not isinstance(statement, Record)):
                return None
            raise BadSignature(f"{format_ulid(author)} did not sign this statement")
        self.verified_count += 1
        if held is not None and key != held:
            put_bounded(self._disputed, author, None, DISPUTED_MAX)
            return None
        if held is None and isinstance(statement, Record):
            put_bounded(self._shown, author, key, SHOWN_MAX)
        self.remember(statement)
        return statement

    def open_segment(self, raw: bytes) -> Segment | None:
        """Return a verified segment of user events, or None if its signer is unknown or has two keys.

        Segments are not cached: few arrive twice, and a burst of them would displace the members' records.

        Raises:
            MalformedMessage: a field has the wrong type or exceeds its limit.
            BadSignature: the signature is invalid.
        """
        segment = decode_segment(raw)
        key = self._lookup_key(segment.sender)
        if key is None:
            return None
        if not self._is_signed_with(raw, key):
            if segment.sender in self._disputed:
                return None
            raise BadSignature(f"{format_ulid(segment.sender)} did not sign this segment")
        self.verified_count += 1
        return segment

    def remember(self, statement: Statement) -> None:
        """Cache a statement without verifying it. Use this for statements that this node signed or stored."""
        put_bounded(self._remembered, statement.raw, statement, self._remembered_max, refresh=True)

    def _is_signed_with(self, raw: bytes, public_key: bytes) -> bool:
        return self.check(raw[:SIGNATURE_SIZE], statement_text(self._cluster_id, raw[SIGNATURE_SIZE:]), public_key)

    def _issuer_key(self, statement: Revocation | KeyChange) -> bytes | None:
        """Return the issuer key embedded in a statement, or None if the statement must be ignored."""
        if self._operator_key is not None and statement.issuer_key != self._operator_key:
            return None
        unix_ms = self._unix_ms if isinstance(statement, Revocation) else None
        if unix_ms is not None and statement.version > unix_ms() + REVOCATION_AHEAD_MAX_MS:
            return None
        if not commits(statement.issuer, statement.issuer_key):
            raise MalformedMessage(f"{format_ulid(statement.issuer)} does not match the key in its statement")
        return statement.issuer_key

    def _record_key(self, record: Record, held: bytes | None) -> bytes:
        """Return a record's own key, after checking that it is valid and matches the record's id."""
        if held != record.public_key:
            if not commits(record.id, record.public_key):
                if held is not None:
                    raise BadSignature(f"{format_ulid(record.id)} is already known with a different key")
                raise MalformedMessage(f"{format_ulid(record.id)} does not match the record's key")
            exchange_key(record.public_key)  # reject keys that are unusable for datagrams
        return record.public_key
