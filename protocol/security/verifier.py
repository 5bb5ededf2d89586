"""Which statements are genuine. Swim sees none that did not pass here."""

from collections import OrderedDict
from collections.abc import Callable

from nacl.bindings import crypto_sign_open
from nacl.exceptions import CryptoError

from shoal.protocol.error import BadSignature, MalformedMessage
from shoal.protocol.security.identity import commits, derive_member_id, exchange_key
from shoal.protocol.ulid import ClusterId, MemberId, format_ulid
from shoal.protocol.wire.key_change import KeyChange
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
"""Statements whose signature is not checked again. Records and accusations of some 4,000 members; at
most about 13 MB under a flood, and much less while the member list holds the same objects."""

DISPUTED_MAX = 256
"""Ids for which two keys were shown; each costs its maker some 2**40 hashes."""

SHOWN_MAX = 1_024
"""Strangers whose records were found good lately: more than a frame of a sync has."""

REVOCATION_AHEAD_MAX_MS = 100 * 365 * 86_400_000
"""A century: how far ahead of our clock a revocation may be dated. Whatever is accepted can be followed by one that is
one ms later, so the bound needs only to lie far below the largest number, at which one insider could revoke a member
for good. Nearer it would do harm: a clock that is wrong, or begins in 1970, must not make a node forget who is
revoked."""

LookupKey = Callable[[MemberId], bytes | None]
"""Returns the public key held for an id (this node's own included), or None."""


def is_signed(signature: bytes, text: bytes, public_key: bytes) -> bool:
    """Return whether the owner of `public_key` signed `text` (about 47 us)."""
    try:
        crypto_sign_open(signature + text, public_key)
    except CryptoError:
        return False
    return True


class Verifier:
    """Turns raw statements into verified ones and remembers which bytes were good.

    Verifying costs 47 us, recognising the bytes of a statement seen before well under 1 us.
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
        """Check statements of one cluster; with `operator_key` only revocations and key changes that it signed count.

        `unix_ms` returns the time by which dates of revocations are judged; without it none is refused for its date.
        `check` stands for `is_signed` where many nodes of one process verify the same.
        """
        self._cluster_id = cluster_id
        self._lookup_key = lookup_key
        self._unix_ms = unix_ms
        self._operator_key = operator_key
        self._check = check
        self.operator_id = None if operator_key is None else derive_member_id(operator_key, 0)
        """Under which id the operator's key signs; None where there is none."""
        self._remembered_max = remembered_max
        self._remembered: OrderedDict[bytes, Statement] = OrderedDict()
        self._disputed: OrderedDict[MemberId, None] = OrderedDict()
        """Ids to which two keys commit. Members who hold one of them relay honestly what we cannot check."""
        self._shown: OrderedDict[MemberId, bytes] = OrderedDict()
        """Keys of strangers by their own records. A frame is checked before any of it is merged, and a newcomer's first
        one has accusations whose authors it lists."""
        self.verified_count = 0
        """Signatures checked and found good."""
        self.recalled_count = 0
        """Statements recognised by their bytes, nothing checked."""
        self.unknown_count = 0
        """Statements of kinds that only later versions know."""

    def recall(self, raw: bytes) -> Statement | None:
        """Return the statement of these bytes if it was verified before; the same object each time."""
        statement = self._remembered.get(raw)
        if statement is not None:
            self._remembered.move_to_end(raw)
            self.recalled_count += 1
        return statement

    def open_statement(self, raw: bytes) -> Statement | None:
        """Return the verified statement; None for an accusation or eviction by an author of whom no record was seen.

        None as well for a kind that only later versions know, for a revocation or a change of keys that does not count
        here (for its signer or its date), and for a genuine record under another key than the one held. From then on
        also for what its author did not sign with the key held: an id commits to its key by 80 bits, so somebody can
        make two keys for one id, and honest members relay what only they can check.

        Raises:
            MalformedMessage: any field of another type or beyond its bound.
            BadSignature: its author did not sign it.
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
        if not self._check(raw[:SIGNATURE_SIZE], statement_text(self._cluster_id, raw[SIGNATURE_SIZE:]), key):
            if author in self._disputed or (held is None and not isinstance(statement, Record)):
                return None
            raise BadSignature(f"{format_ulid(statement_author(statement))} did not sign this statement")
        self.verified_count += 1
        if held is not None and key != held:
            self._dispute(author)
            return None
        if held is None and isinstance(statement, Record):
            self._shown[author] = key
            if len(self._shown) > SHOWN_MAX:
                self._shown.popitem(last=False)
        self.remember(statement)
        return statement

    def remember(self, statement: Statement) -> None:
        """Hold a statement as genuine without checking it: one that this node signed or stored itself."""
        self._remembered[statement.raw] = statement
        self._remembered.move_to_end(statement.raw)
        if len(self._remembered) > self._remembered_max:
            self._remembered.popitem(last=False)

    def _dispute(self, id: MemberId) -> None:
        self._disputed[id] = None
        if len(self._disputed) > DISPUTED_MAX:
            self._disputed.popitem(last=False)

    def _issuer_key(self, statement: Revocation | KeyChange) -> bytes | None:
        """Return the key a statement is checked with, which it carries itself; None where it does not count here."""
        if self._operator_key is not None and statement.issuer_key != self._operator_key:
            return None
        unix_ms = self._unix_ms if isinstance(statement, Revocation) else None
        if unix_ms is not None and statement.version > unix_ms() + REVOCATION_AHEAD_MAX_MS:
            return None
        if not commits(statement.issuer, statement.issuer_key):
            raise MalformedMessage(f"{format_ulid(statement.issuer)} does not belong to the key in its statement")
        return statement.issuer_key

    def _record_key(self, record: Record, held: bytes | None) -> bytes:
        """Return the key a record is checked with: its own, unless another is held."""
        if held != record.public_key:
            if not commits(record.id, record.public_key):
                if held is not None:
                    raise BadSignature(f"{format_ulid(record.id)} is held here with another key")
                raise MalformedMessage(f"{format_ulid(record.id)} does not belong to the record's key")
            exchange_key(record.public_key)  # only to refuse here what no datagram could be sealed to
        return record.public_key
