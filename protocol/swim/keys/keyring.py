"""A node's keyring, and the rules for merging key changes into it. The package docstring has the state table.

Changes converge in any order, regardless of clocks:

* The primary key is the installed key with the highest USE version.
* A retired key does not come back, with one exception. If two keys are retired concurrently and no third was ever
  primary, the more recently used one stays. A node that lacks the successor of its key therefore keeps working.
* An insider can add any number of keys, so keys are counted per sponsor. When a ninth arrives, one key of the sponsor
  with the most keys is evicted. Ties go against the most recently met sponsor. The primary key is never evicted.
"""

from collections.abc import Callable, Iterable
from hashlib import blake2b
from itertools import islice
from math import inf
from typing import Self

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.swim.keys import held_key
from shoal.protocol.swim.keys.held_key import Changes, FormerKey, HeldKey, KeyLine, KnownS, rank_by_share
from shoal.protocol.swim.keys.succession import Origin, Succession
from shoal.protocol.ulid import ULID_SIZE, ClusterId, MemberId, compose_ulid
from shoal.protocol.wire.field import expect_bytes, expect_tuple, pack, unpack
from shoal.protocol.wire.key_change import (
    CLUSTER_KEY_SIZE,
    KEY_COUNT_MAX,
    KEY_VERSION_MAX,
    KeyChange,
    KeyStep,
    derive_key_id,
)

RETIRED_MAX = 16
"""Retired key IDs to remember. After this many rotations, a returning member could reintroduce an old key."""
FORMER_MAX = 4
"""Retired keys that existing members may still use to reconnect."""
DIGEST_SIZE = 16

_VERSION = 4
_LACKING = {2: 3, 3: 2}
"""The number of trailing fields that each earlier storage version lacks."""
_DIGEST_PERSON = b"shoal-keyring"
_RANDOM_SIZE = 10
_NOBODY: frozenset[MemberId] = frozenset()


class Keyring:
    """A cluster's ID and keys. Every change increments `generation`, which invalidates derived keys."""

    __slots__ = (
        "_changes", "_filed", "_former", "_held", "_retired", "_succession", "cluster_id", "digest", "generation",
        "key_ids", "newest_key_id",
    )  # fmt: skip

    def __init__(self, cluster_id: ClusterId, held: dict[bytes, HeldKey]) -> None:
        """Create a keyring from keys by ID. At least one must have been made primary."""
        self.cluster_id = cluster_id
        self.generation = 0
        self._held = held
        self._retired: dict[bytes, None] = {}
        """Retired key IDs, oldest first."""
        self._changes: Changes = {}
        """The newest change for each step and key, kept for peers that lack it."""
        self._former: dict[bytes, FormerKey] = {}
        self._succession = Succession()
        self._filed = frozenset(held)
        """The key IDs in the most recently merged key file. Every start merges that file again."""
        self.key_ids: tuple[bytes, ...]
        """The IDs of the installed keys: the primary first, then the rest from newest to oldest."""
        self.digest: bytes
        """A 16-byte hash of the installed keys and the choice of primary."""
        self.newest_key_id: bytes
        """The ID of the most recently added key. Every datagram carries it."""
        self._derive()

    @classmethod
    def generate(cls, now_ms: int, entropy: Callable[[int], bytes]) -> Self:
        """Create the keyring of a new cluster, with a random ID and one key."""
        cluster_id = ClusterId(compose_ulid(now_ms, entropy(_RANDOM_SIZE)))
        return cls.from_keys(cluster_id, [(now_ms, entropy(CLUSTER_KEY_SIZE))], 0, now_ms)

    @classmethod
    def from_keys(
        cls,
        cluster_id: ClusterId,
        keys: Iterable[tuple[int, bytes]],
        in_use: int,
        used_ms: int,
        *,
        retired: Iterable[bytes] = (),
    ) -> Self:
        """Create a keyring from (timestamp, key) pairs. `in_use` is the index of the primary key, set at `used_ms`.

        `retired` lists the IDs of retired keys, oldest first.
        """
        held = {
            derive_key_id(key): HeldKey(key, stamp, max(used_ms, 1) if place == in_use else 0, None)
            for place, (stamp, key) in enumerate(keys)
        }
        keyring = cls(cluster_id, held)
        keyring._retired = dict.fromkeys(list(retired)[-RETIRED_MAX:])
        return keyring

    # --- what is held ---------------------------------------------------------------------------

    @property
    def primary(self) -> bytes:
        """The ID of the primary key."""
        return self.key_ids[0]

    @property
    def primary_stamp(self) -> int:
        """When the primary key was put in use, in Unix ms."""
        return self._held[self.primary].used

    @property
    def highest_version(self) -> int:
        """The version that a new change must exceed, because the clock that dated an earlier one may have been ahead.

        The maximum cannot be exceeded, and does not count. Otherwise one change with it would saturate all later ones.
        """
        keys = (*self._held.values(), *(former.one for former in self._former.values()))
        versions = (version for one in keys for version in (one.added, one.used))
        return max((version for version in versions if version < KEY_VERSION_MAX), default=0)

    @property
    def changes(self) -> tuple[KeyChange, ...]:
        """The changes that bring a peer up to date, in merge order."""
        return tuple(self._changes[key] for key in sorted(self._changes))

    @property
    def former_members(self) -> frozenset[MemberId]:
        """The members that may still use the most recently retired key."""
        return next((former.members for former in reversed(self._former.values())), _NOBODY)

    @property
    def earlier(self) -> frozenset[bytes]:
        """The IDs of the keys that a rotation in progress will supersede. They are not sent to anyone."""
        return self._succession.earlier

    def former(self, key_id: bytes) -> FormerKey | None:
        """Return a former or ended key, if it is still kept."""
        return self._former.get(key_id)

    def key_for(self, key_id: bytes, peer: MemberId | None = None) -> bytes | None:
        """Return an installed key, or a former key that the peer may still use."""
        held = self._held.get(key_id)
        if held is not None:
            return held.key
        former = self._former.get(key_id)
        return former.key if former is not None and peer in former.members else None

    def keys_for(self, peer: MemberId | None) -> dict[bytes, bytes]:
        """Return up to 8 keys that may be used with a peer, by ID, with installed keys first."""
        keys = {key_id: self._held[key_id].key for key_id in self.key_ids}
        keys |= {key_id: one.key for key_id, one in reversed(self._former.items()) if peer in one.members}
        return dict(islice(keys.items(), KEY_COUNT_MAX))

    def all_keys(self) -> dict[bytes, bytes]:
        """Return all keys by ID, with installed keys first. Use `key_for` to check a peer once it is identified."""
        former = {key_id: one.key for key_id, one in reversed(self._former.items())}
        return {key_id: self._held[key_id].key for key_id in self.key_ids} | former

    def listing(self) -> tuple[KeyLine, ...]:
        """Describe the installed keys, in the order of `key_ids`."""
        return tuple(KeyLine(key_id, self._held[key_id].added, key_id == self.primary) for key_id in self.key_ids)

    def sponsors(self) -> frozenset[MemberId]:
        """Return the sponsors of the keys that have never been primary."""
        return frozenset(one.sponsor for one in self._held.values() if one.sponsor is not None and not one.used)

    def knows(self, change: KeyChange) -> bool:
        """Return whether a change has no effect, because it is already merged or concerns an unknown key."""
        key_id = change.key_id
        if change.step is KeyStep.ADD:
            return key_id in self._retired or key_id in self._former or (change.step, key_id) in self._changes
        if change.step is KeyStep.RETIRE:
            return key_id not in self._held and not self._lacks_retirement(key_id)
        one = self._held.get(key_id) or (self._former[key_id].one if key_id in self._former else None)
        return one is None or one.used >= change.version

    # --- what may be asked for ------------------------------------------------------------------

    def plan_add(self, key: bytes, now_ms: int) -> int:
        """Return the version for a change that adds a key.

        Raises:
            InvalidRequest: the key is not 32 bytes long, or its ID is already installed or retired.
        """
        if len(key) != CLUSTER_KEY_SIZE:
            raise InvalidRequest(f"a cluster key must be {CLUSTER_KEY_SIZE} bytes, not {len(key)}")
        key_id = derive_key_id(key)
        if key_id in self._held:
            raise InvalidRequest(f"key {key_id.hex()} is already installed")
        if key_id in self._retired:
            raise InvalidRequest(f"key {key_id.hex()} was retired: create a new one with `shoal keys add`")
        return _later(now_ms, max(self.highest_version, *(held.added for held in self._held.values())))

    def plan_use(self, key_id: bytes, now_ms: int) -> int:
        """Return the version for a change that makes a key primary.

        Raises:
            InvalidRequest: the key is not installed.
        """
        self._check_held(key_id)
        return _later(now_ms, max(self.highest_version, self.primary_stamp))

    def plan_retire(self, key_id: bytes, now_ms: int) -> int:
        """Return the version for a change that retires a key.

        Raises:
            InvalidRequest: the key is not installed, or it is primary and could be replaced with a USE.
        """
        if not self._lacks_retirement(key_id):
            self._check_held(key_id)
        if key_id == self.primary and self.primary_stamp < KEY_VERSION_MAX:
            raise InvalidRequest(f"key {key_id.hex()} is in use: switch to another key first")
        return max(now_ms, 1)

    # --- merging --------------------------------------------------------------------------------

    def merge_change(
        self,
        change: KeyChange,
        known_s: KnownS,
        members: frozenset[MemberId] = _NOBODY,
        origin: Origin | None = None,
    ) -> bool:
        """Merge a verified change, and return whether the installed or primary keys changed. Call `settle` next.

        Args:
            known_s: how long this node has known each sponsor.
            members: who may still use the key, if the change retires it.
            origin: where the change came from, or None for a local request.
        """
        if self.knows(change):
            return False
        match change.step:
            case KeyStep.ADD:
                self._add(change, known_s, origin or Origin(change.issuer))
            case KeyStep.USE:
                self._use(change)
            case KeyStep.RETIRE if change.key_id not in self._held:
                self._changes[change.step, change.key_id] = change
                return True
            case KeyStep.RETIRE:
                self._retire(change, members)
                self._drop_surplus_former(known_s)
        return self._changed()

    def settle(
        self,
        known_s: KnownS,
        admitted: Callable[[KeyChange], frozenset[MemberId]],
        outranks: Callable[[KeyChange, KeyChange], bool],
    ) -> bool:
        """End the keys that are superseded by a rotation whose key is now in use. Return whether any was installed.

        Args:
            admitted: returns who may have the key that a change adds. Only they may use the ended keys.
            outranks: returns whether the first of two concurrent rotations wins.
        """
        adds = {key_id: self._changes[KeyStep.ADD, key_id] for key_id in self._succession}
        for rotation in filter(self.was_used, adds):
            ended = self._succession.finish(rotation, lambda one, other: outranks(adds[one], adds[other]))
            members = admitted(adds[rotation]) if ended else _NOBODY
            for key_id in ended:
                self._end(key_id, members)
                self.generation += 1  # an ended key admits fewer peers
        self._drop_surplus_former(known_s)
        return self._changed()

    def merge(self, other: Self) -> bool:
        """Merge a trusted keyring of the same cluster, such as a key file. Return whether anything changed.

        If its primary key is unknown here, this node may have missed a rotation, and all keys are replaced. If that key
        is older than this node's primary, however, the file is stale and is ignored.
        """
        if other.primary not in {*self._held, *self._retired, *self._filed}:
            if other.primary_stamp <= self.primary_stamp:
                return False
            self._clear()
        return self._merge_keys(other)

    def adopt(self, other: Self, issuer: MemberId, own_id: MemberId) -> bool:
        """Merge the keyring that the issuer of a join token has just sent. Return whether anything changed.

        A node that has changed its keys on its own may have locked itself out. If it would not accept the issuer's
        primary key from the issuer, all its keys are therefore replaced, although they are newer. Keys that another
        member made show that the issuer is the one who is behind, and they stay.

        Use `merge` instead if the cluster has removed the issuer, or if a member accepts the present keys.
        """
        is_own_change = self._held[self.primary].sponsor == own_id
        if not is_own_change or self.key_for(other.primary, issuer) is not None:
            return self.merge(other)
        for key_id in sorted(self._held.keys() - other._held.keys()):  # so that a key file cannot bring them back
            self._drop(key_id)
        self._clear()
        self._retired = {key_id: None for key_id in self._retired if key_id not in other._held}
        return self._merge_keys(other)

    def _clear(self) -> None:
        """Remove all keys. The caller must install others."""
        self._held = {}
        self._former = {}
        self._changes = {}
        self._succession = Succession()
        self._filed = frozenset()

    def _merge_keys(self, other: Self) -> bool:
        for key_id, held in other._held.items():
            if key_id in self._held or key_id not in {*self._retired, *self._former, *self._filed}:
                own = self._held.get(key_id, held)
                self._held[key_id] = own._replace(used=max(own.used, held.used))
        self._filed = frozenset(other._held)
        for key_id in other._retired:
            if self._has_other_used(key_id):
                self._drop(key_id)
        for place, change in other._changes.items():
            if change.key_id in self._held or change.step is KeyStep.RETIRE:
                self._changes.setdefault(place, change)
        while len(self._held) > KEY_COUNT_MAX:
            self._drop_surplus(lambda _: 0.0)
        return self._changed()

    def drop_keys_of(self, id: MemberId, members: Callable[[], frozenset[MemberId]]) -> bool:
        """Retire the keys that a revoked member issued or sponsored. Return whether there were any.

        A key that has been primary is retired only if another such key is installed. `members` may still use it,
        because they might not have the other key.
        """
        added = {one.key_id for one in self._changes.values() if one.step is KeyStep.ADD and one.issuer == id}
        for key_id, held in tuple(self._held.items()):
            if (held.sponsor == id or key_id in added) and (not held.used or self._has_other_used(key_id)):
                self._succession.forget(key_id)
                if held.used:
                    self._former[key_id] = FormerKey(held, self._changes_of(key_id), members())
                self._drop(key_id)
        self._drop_surplus_former(lambda _: 0.0)
        return self._changed()

    # --- as bytes -------------------------------------------------------------------------------

    def encode(self) -> bytes:
        """Return the stored form, including the secret keys.

        It is the msgpack array [4, cluster ID, [installed key, ...], [retired ID, ...], [change, ...], [former key,
        ...], rotations, [ID in the key file, ...]]. `held_key` and `succession` define the parts.
        """
        held = [held_key.held_row(one) for _, one in sorted(self._held.items())]
        former = [held_key.former_row(former) for former in self._former.values()]
        changes = [change.raw for change in self.changes]
        rotations = self._succession.rows()
        retired = list(self._retired)
        filed = sorted(self._filed)
        return pack((_VERSION, self.cluster_id, held, retired, changes, former, rotations, filed))

    @classmethod
    def decode(cls, blob: bytes) -> Self:
        """Parse the output of `encode`.

        Raises:
            MalformedMessage: the version is unknown, a field is invalid, or there is no primary key.
        """
        fields = unpack(blob)
        if type(fields) is tuple and fields and type(fields[0]) is int and fields[0] in _LACKING:
            fields = (_VERSION, *fields[1:], *[()] * _LACKING[fields[0]])
        version, cluster_id, rows, retired, changes, former, rotations, filed = expect_tuple(fields, "keyring", 8)
        if version != _VERSION:
            raise MalformedMessage(f"unsupported keyring version {version!r} (expected {_VERSION})")
        held = {derive_key_id(one.key): one for one in map(held_key.read_held, held_key.read_rows(rows))}
        if not any(one.used for one in held.values()):
            raise MalformedMessage("keyring has no primary key")
        keyring = cls(ClusterId(expect_bytes(cluster_id, "cluster id", ULID_SIZE)), held)
        keyring._retired = dict.fromkeys(held_key.read_key_ids(retired))
        keyring._changes = held_key.read_changes(changes)
        keyring._former = {derive_key_id(one.key): one for one in map(held_key.read_former, held_key.read_rows(former))}
        keyring._succession = Succession.read(rotations)
        keyring._filed = frozenset(held_key.read_key_ids(filed))
        if any((KeyStep.ADD, key_id) not in keyring._changes for key_id in keyring._succession):
            raise MalformedMessage("rotation is missing the change that adds its key")
        return keyring

    def copy(self) -> Self:
        """Return an independent copy."""
        return self.decode(self.encode())

    # --- inside ---------------------------------------------------------------------------------

    def _check_held(self, key_id: bytes) -> None:
        if key_id not in self._held:
            raise InvalidRequest(f"key {key_id.hex()} is not installed")

    def _has_other_used(self, key_id: bytes) -> bool:
        return any(one.used for other, one in self._held.items() if other != key_id)

    def was_used(self, key_id: bytes) -> bool:
        """Return whether a key has ever been primary."""
        return (KeyStep.USE, key_id) in self._changes or (key_id in self._held and self._held[key_id].used > 0)

    def _lacks_retirement(self, key_id: bytes) -> bool:
        """Return whether a rotation has ended a key, but there is no RETIRE change to send to other members."""
        is_ended = key_id in self._former and self._former[key_id].is_ended
        return is_ended and key_id in self._retired and (KeyStep.RETIRE, key_id) not in self._changes

    def _changes_of(self, key_id: bytes) -> Changes:
        return {place: one for place, one in self._changes.items() if one.key_id == key_id}

    def _add(self, change: KeyChange, known_s: KnownS, origin: Origin) -> None:
        key_id = change.key_id
        held = self._held.get(change.key_id)
        if held is not None and held.key != change.key:  # a forged ID collision: keep the first key
            return
        earlier: set[bytes] = set()
        if held is None:
            later = {id for id, one in self._held.items() if id in origin.sent or one.is_filed_after(change)}
            earlier = {*self._former, *self._succession, *(self._held.keys() - later)}
            self._record_order(change, origin)
            self._held[key_id] = HeldKey(change.key, change.version, 0, origin.sponsor)
        self._changes[change.step, key_id] = change
        if change.rotates:
            self._succession.begin(key_id, earlier)
        if len(self._held) > KEY_COUNT_MAX:
            self._drop_surplus(known_s)

    def _record_order(self, change: KeyChange, origin: Origin) -> None:
        """Record which rotations supersede a new key. A rotation that knew of another has a higher version."""
        if origin.known is None:
            return
        self._succession.record_key(change.key_id, origin.known)
        for rotation in self._succession if change.rotates and change.version < KEY_VERSION_MAX else ():
            if rotation in self._held and (change.version, change.key_id) < (self._held[rotation].added, rotation):
                self._succession.mark_earlier(change.key_id, rotation)

    def _end(self, key_id: bytes, members: frozenset[MemberId]) -> None:
        """End an installed or former key. One that was never primary may be added again later."""
        held = self._held.get(key_id)
        former = self._former.get(key_id)
        if held is not None and not self._has_other_used(key_id):  # the rotation's own key is gone
            return
        self._succession.forget(key_id)
        self._remove(key_id)
        if held is not None and held.used:
            self._drop(key_id)
            self._former[key_id] = FormerKey(held, {}, members, is_ended=True)
        elif former is not None:
            self._former[key_id] = FormerKey(former.one, {}, former.members & members, is_ended=True)

    def _use(self, change: KeyChange) -> None:
        held = self._held.get(change.key_id)
        if held is not None:
            self._held[change.key_id] = held._replace(used=change.version)
            self._changes[change.step, change.key_id] = change
        else:
            former = self._former[change.key_id]
            former.changes[change.step, change.key_id] = change
            self._former[change.key_id] = former._replace(one=former.one._replace(used=change.version))

    def _retire(self, change: KeyChange, members: frozenset[MemberId]) -> None:
        held = self._held[change.key_id]
        if not self._has_other_used(change.key_id):
            latest = max(((one.one.used, id) for id, one in self._former.items() if not one.is_ended), default=(0, b""))
            if latest <= (held.used, change.key_id):
                return
            self._revive(latest[1])
        changes = self._changes_of(change.key_id)
        self._drop(change.key_id)
        self._changes[change.step, change.key_id] = change
        self._former[change.key_id] = FormerKey(held, changes, members)

    def _revive(self, key_id: bytes) -> None:
        """Reinstall a former key."""
        former = self._former.pop(key_id)
        self._held[key_id] = former.one
        self._retired.pop(key_id, None)
        self._changes.pop((KeyStep.RETIRE, key_id), None)
        self._changes |= former.changes

    def _drop(self, key_id: bytes) -> None:
        """Remove a key and remember its ID as retired."""
        self._remove(key_id)
        self._retired[key_id] = None
        while len(self._retired) > RETIRED_MAX:
            oldest = next(iter(self._retired))
            del self._retired[oldest]
            self._changes.pop((KeyStep.RETIRE, oldest), None)

    def _drop_surplus(self, known_s: KnownS) -> None:
        """Evict one key from a full keyring. It may be added again when there is space."""
        in_use = self._find_primary()
        share = rank_by_share(self._held.values(), known_s)
        others = (key_id for key_id in self._held if key_id != in_use)
        self._remove(max(others, key=lambda key_id: (share(self._held[key_id]), self._held[key_id].added, key_id)))

    def _drop_surplus_former(self, known_s: KnownS) -> None:
        """Drop excess former keys: first those that were never primary, then by sponsor share, then the oldest.

        A sponsor that is no longer on the list counts as long known, because machines get replaced.
        """
        while len(self._former) > FORMER_MAX:
            ones = {key_id: former.one for key_id, former in self._former.items()}
            share = rank_by_share(ones.values(), lambda id: known_s(id) or inf)
            del self._former[max(ones, key=lambda key_id: (not ones[key_id].used, share(ones[key_id])))]

    def _remove(self, key_id: bytes) -> None:
        """Uninstall a key. The last rotation's changes are kept, so that a returning member ends its old keys."""
        is_kept = key_id in self._succession and self.was_used(key_id)
        self._held.pop(key_id, None)
        if is_kept:
            return
        self._succession.forget(key_id)
        for step in (KeyStep.ADD, KeyStep.USE):
            self._changes.pop((step, key_id), None)

    def _find_primary(self) -> bytes:
        return max(self._held, key=lambda key_id: (self._held[key_id].used, key_id))

    def _changed(self) -> bool:
        """Recompute the derived fields, and return whether the installed or primary keys changed."""
        before = self.digest
        self._succession.keep_only({*self._held, *self._former, *self._succession})
        self._derive()
        if self.digest == before:
            return False
        self.generation += 1
        return True

    def _derive(self) -> None:
        in_use = self._find_primary()
        others = sorted((-one.added, key_id) for key_id, one in self._held.items() if key_id != in_use)
        self.key_ids = (in_use, *(key_id for _, key_id in others))
        self.newest_key_id = max(self._held, key=lambda key_id: (self._held[key_id].added, key_id))
        keys = b"".join(self._held[key_id].key for key_id in (in_use, *sorted(self._held)))
        self.digest = blake2b(self.cluster_id + keys, digest_size=DIGEST_SIZE, person=_DIGEST_PERSON).digest()


def _later(now_ms: int, than: int) -> int:
    """Return a version after `than`, saturating at the maximum."""
    return min(max(now_ms, than + 1), KEY_VERSION_MAX)
