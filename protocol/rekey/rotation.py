"""Rotation of the cluster key. It follows a revocation, because the old key would let its holder create new identities.

`rotate` is a generator of steps that a node or the simulator carries out:

    1. Wait up to 10 s for all live members to learn the revocations.
    2. Add the new key, and send it to each existing member until all confirm it, up to 30 s from the start.
    3. Make it primary, retire all other keys, and wait up to 10 s for all members to confirm that. A large
       cluster gets longer (`rounds_s`). The first two steps do not, because all members resume joins after 30 s.

When a node starts using the new key, it ends all earlier keys, including any that the rotating node never saw (see
`succession`). That also settles concurrent rotations, so neither needs to retire the other's key.

A member that is slow or away gets the key when it next responds, because existing members may still use the old key to
reconnect.
"""

from collections.abc import Callable, Generator
from contextlib import suppress

import msgspec

from shoal.protocol.error import InvalidRequest
from shoal.protocol.rekey.rounds import AskStep, ask_until, rounds_s
from shoal.protocol.rekey.updater import KeyUpdater
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.keys.sharing import CLOSED_S
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import KEY_COUNT_MAX, KeyChange, KeyStep

AGREE_LONGEST_S = 10.0
"""The timeout for step 1. An idle cluster needs less than a second."""
FOLLOW_LONGEST_S = 10.0
"""The timeout for step 3, apart from the time that it takes to ask everyone."""
NOBODY_FOLLOWS = (
    f"no other member confirmed the new key within {CLOSED_S:g} s, so the old key stays in use: try again in a "
    "minute, or on a member that has been up longer"
)

Step = AskStep | KeyChange
"""Sleep for this many seconds, send keys to these members, or store and apply this change."""
Sign = Callable[[KeyStep, bytes], KeyChange]
"""Signs a change. It takes the key itself for ADD, and its ID otherwise."""


class RotationIncomplete(InvalidRequest):
    """The rotation did not make its key primary. The message says why, and what to do."""


class RotationDone(msgspec.Struct, frozen=True):
    """The result of a rotation: the new key is primary, and the previous keys are retired."""

    key_id: bytes
    retired: tuple[bytes, ...]
    added: tuple[bytes, ...]
    """Keys that other members added during the rotation."""
    missing: tuple[MemberId, ...]
    """Live members that have not confirmed the rotation."""
    away: tuple[MemberId, ...]
    """Members that have failed, or have not returned since this node started."""
    left_out: tuple[MemberId, ...]
    """Live members that joined after the revoked one, or after the rotation began."""


Rotation = Generator[Step, InvalidRequest | None, RotationDone]


def rotate(updater: KeyUpdater, clock: Callable[[], float], key: bytes, sign: Sign) -> Rotation:
    """Yield the steps of a rotation to a new key, and return its result.

    If a yielded change is rejected, the caller sends the InvalidRequest into the generator.

    Raises:
        RotationIncomplete: no other member accepted the new key, or keys were changed elsewhere meanwhile.
        InvalidRequest: the new key is refused; no key was changed.
    """
    engine = updater.engine
    keyring = updater.keyring
    began = clock()
    engine.keys.begin_rotation(began)
    try:
        # Step 1: let the revocations spread, so that nobody passes the new key to a revoked member.
        yield from ask_until(clock, began + AGREE_LONGEST_S, lambda: engine.context.disagreeing_since(began))

        # Step 2: add and distribute the new key.
        sponsors = keyring.sponsors()
        if len(keyring.key_ids) >= KEY_COUNT_MAX:  # make room by keeping only the primary
            yield from _retire(sign, *keyring.key_ids[1:])
        before = keyring.key_ids
        added = sign(KeyStep.ADD, key)
        key_id = added.key_id
        refused = yield added
        if refused is not None:
            raise refused

        def lacking() -> list[MemberId]:
            is_installed = key_id in keyring.key_ids  # a concurrent change may have removed it
            return engine.keys.lacking(key_id) if is_installed else []

        missing = yield from ask_until(clock, began + CLOSED_S, lacking)
        nobody_accepted = bool(missing) and not _is_shown(engine, key_id)
        if nobody_accepted:  # using the key would cut this node off
            yield sign(KeyStep.RETIRE, key_id)
            raise _refused(engine, sponsors | keyring.sponsors())

        # Step 3: use the new key, and retire the others. Those of concurrent rotations are left to `succession`.
        rotation_keys = {one.key_id for one in keyring.changes if one.step is KeyStep.ADD and one.rotates}
        rivals = rotation_keys - set(before)
        others = tuple(other for other in keyring.key_ids if other != key_id and other not in rivals)
        try:
            yield from _put_in_use(keyring, sign, key_id)
        except InvalidRequest:  # the new key lost to another rotation, or was evicted from a full keyring
            if keyring.primary in rivals:
                raise _changed_elsewhere(keyring, key_id) from None
            raise _refused(engine, sponsors | keyring.sponsors()) from None
        yield from _retire(sign, *others)
        follow_s = FOLLOW_LONGEST_S + rounds_s(engine.membership.live_count)
        behind = yield from ask_until(clock, clock() + follow_s, engine.keys.behind)
    finally:
        engine.keys.end_rotation()
    if keyring.primary != key_id:
        raise _changed_elsewhere(keyring, key_id)
    return RotationDone(
        key_id,
        retired=others,
        added=keyring.key_ids[1:],
        missing=tuple(behind),
        away=tuple(member.id for member in engine.membership.roster.away()),
        left_out=tuple(engine.keys.left_out(key_id)),
    )


def _retire(sign: Sign, *key_ids: bytes) -> Generator[Step, InvalidRequest | None]:
    for key_id in key_ids:
        with suppress(InvalidRequest):  # already retired elsewhere
            yield sign(KeyStep.RETIRE, key_id)


def _put_in_use(keyring: Keyring, sign: Sign, key_id: bytes) -> Generator[Step, InvalidRequest | None]:
    """Make a key primary. If the current primary has the highest possible version, retire that one first."""
    for _ in range(KEY_COUNT_MAX):
        if (yield sign(KeyStep.USE, key_id)) is None or keyring.primary == key_id:
            return
        yield from _retire(sign, keyring.primary)


def _changed_elsewhere(keyring: Keyring, key_id: bytes) -> RotationIncomplete:
    return RotationIncomplete(
        f"another member changed the keys during the rotation: {keyring.primary.hex()} is in use instead of the new "
        f"key {key_id.hex()}; try again"
    )


def _refused(engine: Engine, sponsors: frozenset[MemberId]) -> RotationIncomplete:
    """Explain, as far as this node can tell, why no member accepted the new key."""
    roster = engine.membership.roster
    others = [engine.membership.get(id) or roster.get(id) for id in sponsors if id != engine.context.own_id]
    names = sorted({roster.shown_name(member) for member in others if member is not None})
    if not names:
        return RotationIncomplete(NOBODY_FOLLOWS)
    return RotationIncomplete(
        f"{NOBODY_FOLLOWS}. Unused keys were added by {', '.join(names)}: revoke any you do not trust"
    )


def _is_shown(engine: Engine, key_id: bytes) -> bool:
    """Return whether any other member has confirmed a key."""
    return any(engine.keys.has_shown(id, key_id) for id in engine.membership.live_ids() if id != engine.context.own_id)
