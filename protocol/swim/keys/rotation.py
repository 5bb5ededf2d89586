"""Replacing the cluster key after a revocation: a revoked member holds the old one, and can create identities with it.

This file has the steps, without a clock and without a disk: a node and the simulator carry them out.

    1. wait until all live members know the revocations, 10 s at most
    2. add the new key, and send it to each member that was there before, until all have shown it, 30 s at most
    3. put it in use, retire all others, and send that to each member until all follow, 10 s at most

With its use each node ends all keys that came before, also those that this node never saw
(`protocol.swim.keys.succession`). That decides between two rotations at once, too: neither retires the other's key.

A member that has not shown the key by then gets it as soon as it answers, and one that is away when it returns: the old
key still admits former members (`protocol.swim.keys.keyring`).
"""

from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count

from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.keys.sharing import CLOSED_S
from shoal.protocol.swim.keys.updater import KeyUpdater
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.key_change import KEY_COUNT_MAX, KeyChange, KeyStep

AGREE_LONGEST_S = 10.0
"""For all to show that they know the revocations; an idle cluster does so within a second."""
FOLLOW_LONGEST_S = 10.0
"""For all to show that they use the new key alone."""
ASK_BATCH = 64
"""Members that are sent keys at once, and asked which ones they hold."""
ASK_PAUSE_S = 0.2
"""Between two batches: 1,000 members take some 3 s."""
NOBODY_FOLLOWS = (
    f"no other member has shown the new key in {CLOSED_S:g} s, and the old one stays in use: try again in a minute, or "
    "at a member that has been up for longer"
)

Step = float | tuple[MemberId, ...] | KeyChange
"""Wait for some seconds; send the keys to some members; or store and apply a change."""
Sign = Callable[[KeyStep, bytes], KeyChange]
"""Returns a signed change of a key, by the key itself (ADD) or its id."""


class RotationIncomplete(InvalidRequest):
    """Another key than the new one is in use, or held; the text states why, and what to do."""


@dataclass(frozen=True, slots=True)
class RotationDone:
    """The new key is in use, and those held before are retired."""

    key_id: bytes
    retired: tuple[bytes, ...]
    added: tuple[bytes, ...]
    """Keys that members added meanwhile, and that are not in use."""
    missing: tuple[MemberId, ...]
    """Live members that have not shown that they use the new key alone."""
    away: tuple[MemberId, ...]
    """Failed members."""
    left_out: tuple[MemberId, ...]
    """Live members that joined after the revoked one, or after the rotation began."""


Rotation = Generator[Step, InvalidRequest | None, RotationDone]


def choose_batch(ids: Sequence[MemberId], turn: int) -> tuple[MemberId, ...]:
    """Return the members to ask in a turn: each has its turn, even if many never answer."""
    start = turn * ASK_BATCH % len(ids) if ids else 0
    return (*ids[start:], *ids[:start])[:ASK_BATCH]


def rotate(intake: KeyUpdater, clock: Callable[[], float], key: bytes, sign: Sign) -> Rotation:
    """Yield the steps of a rotation to a new key; return its result.

    The caller sends in the InvalidRequest with which a change was refused, if any.

    Raises:
        RotationIncomplete: no other member accepted the new key, or keys were changed elsewhere meanwhile.
        InvalidRequest: the new key is refused; no key was changed.
    """
    engine, keyring = intake.engine, intake.keyring
    began = clock()
    engine.keys.begin_rotation(began)
    try:
        yield from _ask(clock, began + AGREE_LONGEST_S, lambda: engine.context.disagreeing_since(began))
        sponsors = keyring.sponsors()
        yield from _make_room(keyring, sign)
        before = keyring.key_ids
        added = sign(KeyStep.ADD, key)
        key_id = added.key_id
        refused = yield added
        if refused is not None:
            raise refused
        missing = yield from _ask(
            clock, began + CLOSED_S, lambda: engine.keys.lacking(key_id) if key_id in keyring.key_ids else []
        )
        if missing and not _is_shown(engine, key_id):
            yield sign(KeyStep.RETIRE, key_id)
            raise _refused(engine, sponsors | keyring.sponsors())
        rivals = {one.key_id for one in keyring.changes if one.step is KeyStep.ADD and one.rotates} - set(before)
        others = tuple(other for other in keyring.key_ids if other != key_id and other not in rivals)
        try:
            yield from _put_in_use(keyring, sign, key_id)
        except InvalidRequest:  # the new key had to go: for another rotation's, or as the ring was filled again
            if keyring.primary in rivals:
                raise _changed_elsewhere(keyring, key_id) from None
            raise _refused(engine, sponsors | keyring.sponsors()) from None
        for other in others:
            with suppress(InvalidRequest):  # retired elsewhere, too
                yield sign(KeyStep.RETIRE, other)
        behind = yield from _ask(clock, clock() + FOLLOW_LONGEST_S, engine.keys.behind)
    finally:
        engine.keys.end_rotation()
    if keyring.primary != key_id:
        raise _changed_elsewhere(keyring, key_id)
    return RotationDone(
        key_id,
        retired=others,
        added=keyring.key_ids[1:],
        missing=tuple(behind),
        away=tuple(member.id for member in engine.membership if member.status is Status.FAILED),
        left_out=tuple(engine.keys.left_out(key_id)),
    )


def _make_room(keyring: Keyring, sign: Sign) -> Generator[Step, InvalidRequest | None, None]:
    """Retire the keys that are not in use, where no further one is held: somebody has filled the ring."""
    for key_id in keyring.key_ids[1:] if len(keyring.key_ids) >= KEY_COUNT_MAX else ():
        with suppress(InvalidRequest):  # retired elsewhere, too
            yield sign(KeyStep.RETIRE, key_id)


def _put_in_use(keyring: Keyring, sign: Sign, key_id: bytes) -> Generator[Step, InvalidRequest | None, None]:
    """Put a key in use. Where another one's use is the last that there can be, that key is retired before."""
    for _ in range(KEY_COUNT_MAX):
        if (yield sign(KeyStep.USE, key_id)) is None or keyring.primary == key_id:
            return
        with suppress(InvalidRequest):  # retired elsewhere, too
            yield sign(KeyStep.RETIRE, keyring.primary)


def _changed_elsewhere(keyring: Keyring, key_id: bytes) -> RotationIncomplete:
    return RotationIncomplete(
        f"the keys were changed elsewhere meanwhile: in use is {keyring.primary.hex()}, and not the new one, "
        f"{key_id.hex()}; try again"
    )


def _refused(engine: Engine, sponsors: frozenset[MemberId]) -> RotationIncomplete:
    return RotationIncomplete(_explain_refusal(engine, sponsors))


def _explain_refusal(engine: Engine, sponsors: frozenset[MemberId]) -> str:
    """Return why no member took the new key, as far as can be seen here."""
    others = [engine.membership.get(id) for id in sponsors if id != engine.context.own_id]
    names = sorted({engine.membership.shown_name(member) for member in others if member is not None})
    if not names:
        return NOBODY_FOLLOWS
    return f"{NOBODY_FOLLOWS}. Keys that nobody uses were added by {', '.join(names)}: revoke whom you do not trust"


def _ask(
    clock: Callable[[], float], until: float, find: Callable[[], list[MemberId]]
) -> Generator[Step, InvalidRequest | None, list[MemberId]]:
    """Send members their keys until none needs them, or the time is up; return those that still do."""
    for turn in count():
        found = find()
        if not found or clock() >= until:
            return found
        yield choose_batch(found, turn)
        yield ASK_PAUSE_S
    return []


def _is_shown(engine: Engine, key_id: bytes) -> bool:
    """Return whether any other member has shown a key."""
    return any(engine.keys.has_shown(id, key_id) for id in engine.membership.live_ids() if id != engine.context.own_id)
