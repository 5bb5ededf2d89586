"""Keyrings: the operator's actions, and the merge of key changes."""

from collections.abc import Callable
from itertools import permutations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.swim.keys.keyring import FORMER_MAX, RETIRED_MAX, Keyring
from shoal.protocol.ulid import ClusterId, MemberId
from shoal.protocol.wire.field import pack
from shoal.protocol.wire.key_change import KEY_COUNT_MAX, KEY_VERSION_MAX, KeyChange, KeyStep, derive_key_id
from tests.protocol.security.sample import (
    NOW_MS,
    add_key,
    change_keys,
    make_identity,
    make_keyring,
    retire_key,
    sign_change,
    use_key,
)

CLUSTER = ClusterId(b"c" * 16)
DAY_S = 86_400.0


def key_of(number: int) -> bytes:
    """Return a cluster key."""
    return number.to_bytes(32, "big")


def id_of(number: int) -> bytes:
    """Return that key's id."""
    return derive_key_id(key_of(number))


OLDEST = make_keyring().primary
CHANGES = [
    sign_change(make_keyring(), step, key, version)
    for number in range(1, 5)
    for step, key, version in (
        (KeyStep.ADD, key_of(number), NOW_MS + number),
        (KeyStep.USE, id_of(number), NOW_MS + 10 * number),
        (KeyStep.USE, id_of(number), NOW_MS + 100 - number),
        (KeyStep.RETIRE, id_of(number), NOW_MS + 200),
    )
] + [
    sign_change(make_keyring(), KeyStep.USE, OLDEST, NOW_MS + 25),
    sign_change(make_keyring(), KeyStep.RETIRE, OLDEST, NOW_MS + 200),
]
"""All changes that five keys can go through."""


def exchange(*keyrings: Keyring) -> None:
    """Merge all changes of each keyring into the others, as syncs do, until nothing is news."""
    for _ in range(8):
        for one in keyrings:
            for other in keyrings:
                for change in one.changes:
                    change_keys(other, change)


@pytest.mark.slow
@given(st.lists(st.lists(st.sampled_from(CHANGES), max_size=12), min_size=2, max_size=3))
def test_keyrings_converge(histories: list[list[KeyChange]]) -> None:
    """Keyrings that merged different changes, in any order, hold and use the same keys after some syncs."""
    keyrings = [make_keyring() for _ in histories]
    for keyring, history in zip(keyrings, histories, strict=True):
        for change in history:
            change_keys(keyring, change)
    exchange(*keyrings)
    assert len({keyring.digest for keyring in keyrings}) == 1
    assert len({keyring.key_ids[0] for keyring in keyrings}) == 1


@pytest.mark.slow
@given(st.lists(st.sampled_from(CHANGES), max_size=20))
def test_keyring_always_holds_a_key_in_use(history: list[KeyChange]) -> None:
    """The first key is the one in use, and there is one whatever is retired."""
    keyring = make_keyring()
    for change in history:
        before = keyring.digest
        assert change_keys(keyring, change) is (keyring.digest != before)
        assert keyring.key_ids[0] == keyring.primary
        assert keyring.newest_key_id in keyring.key_ids
        assert all(derive_key_id(keyring.key_for(key_id) or b"") == key_id for key_id in keyring.key_ids)


@given(st.lists(st.sampled_from(CHANGES), max_size=20))
def test_keyring_round_trips_through_storage(history: list[KeyChange]) -> None:
    """A stored keyring reads back as the same, and each change in it is known."""
    keyring = make_keyring()
    for change in history:
        change_keys(keyring, change)
    again = keyring.copy()
    assert again.encode() == keyring.encode()
    assert (again.digest, again.key_ids, again.changes) == (keyring.digest, keyring.key_ids, keyring.changes)
    for change in keyring.changes:
        assert not change_keys(again, change)


def test_concurrent_retirements_keep_the_most_recently_used_key() -> None:
    other = sign_change(make_keyring(), KeyStep.USE, id_of(1), NOW_MS + 5)
    changes = [other, *(sign_change(make_keyring(), KeyStep.RETIRE, id, NOW_MS + 9) for id in (id_of(1), OLDEST))]
    for order in permutations(changes):
        keyring = make_keyring()
        add_key(keyring, key_of(1), NOW_MS)
        for change in order:
            change_keys(keyring, change)
        exchange(keyring, keyring)
        for change in changes:
            change_keys(keyring, change)
        assert keyring.key_ids == (id_of(1),), [change.step for change in order]


def test_keyring_rotates() -> None:
    keyring = make_keyring()
    old = keyring.primary
    new = add_key(keyring, key_of(1), NOW_MS + 1)
    assert (keyring.primary, keyring.newest_key_id) == (old, new)
    use_key(keyring, new, NOW_MS + 2)
    assert keyring.primary == new
    retire_key(keyring, old, NOW_MS + 3)
    assert keyring.key_ids == (new,)
    assert keyring.key_for(old) is None
    assert keyring.generation == 3


def test_keyring_changes_do_not_depend_on_clocks() -> None:
    """Changes by a clock in 1970, or at the end of time, are merged, and later changes can follow them."""
    for now_ms in (0, KEY_VERSION_MAX):
        here, there = make_keyring(), make_keyring()
        old = here.primary
        use_key(here, add_key(here, key_of(1), now_ms), now_ms)
        exchange(here, there)
        assert there.primary == id_of(1)
        use_key(here, old, 0)
        add_key(here, key_of(2), 0)
        use_key(here, id_of(2), 0)
        for key_id in set(here.key_ids) - {id_of(2)}:
            retire_key(here, key_id, 0)
        exchange(here, there)
        assert there.key_ids == here.key_ids == (id_of(2),)


def test_keyring_retired_key_does_not_return() -> None:
    """A member that was away during a rotation does not bring a retired key back."""
    here = make_keyring()
    add_key(here, key_of(1), NOW_MS)
    away = here.copy()
    use_key(here, id_of(1), NOW_MS + 1)
    use_key(here, add_key(here, key_of(2), NOW_MS + 2), NOW_MS + 3)
    retire_key(here, id_of(1), NOW_MS + 4)
    for change in away.changes:
        assert not change_keys(here, change)
    exchange(here, away)
    assert id_of(1) not in here.key_ids
    assert here.digest == away.digest


# --- its bounds -------------------------------------------------------------------------------------


def flood(keyring: Keyring, names: list[str], first: int = 100) -> None:
    """Add one key by each of some members that have been known for a minute."""
    for number, name in enumerate(names, first):
        change = sign_change(keyring, KeyStep.ADD, key_of(number), NOW_MS + 1_000 + number, name)
        keyring.merge_change(change, known_for)


def known_for(id: MemberId) -> float:
    """Return for how many seconds a member has been known: the operator's node for a day, others for a minute."""
    return DAY_S if id == make_identity("operator").id else 60.0


@pytest.mark.parametrize("names", [["mallory"] * 50, [f"mallory-{number}" for number in range(50)]])
def test_keyring_cannot_be_filled_by_recent_members(names: list[str]) -> None:
    """Keys added endlessly, by one recent member or by many, neither block nor displace an old member's key."""
    keyring = make_keyring()
    flood(keyring, names)
    assert len(keyring.key_ids) == KEY_COUNT_MAX
    change = sign_change(keyring, KeyStep.ADD, key_of(1), keyring.plan_add(key_of(1), NOW_MS))
    assert keyring.merge_change(change, known_for)
    flood(keyring, [f"{name} again" for name in names], 200)
    use_key(keyring, id_of(1), NOW_MS)
    flood(keyring, [f"{name} once more" for name in names], 300)
    assert keyring.primary == id_of(1)
    assert len(keyring.key_ids) == KEY_COUNT_MAX


def test_member_that_fills_the_keyring_loses_its_newest_keys() -> None:
    """A member that fills the keyring loses its newest keys; those of the key file are not counted as its own."""
    keyring = make_keyring()
    for number in range(1, KEY_COUNT_MAX):
        add_key(keyring, key_of(number), NOW_MS + number)
    held = keyring.key_ids
    add_key(keyring, key_of(99), NOW_MS + 99)
    assert keyring.key_ids == held


def test_key_with_a_colliding_id_is_ignored() -> None:
    """A key with the same id as a stored one changes nothing: ids have 4 bytes, so such a key is found in an hour."""
    keyring = make_keyring()
    change = sign_change(keyring, KeyStep.ADD, key_of(1), NOW_MS)
    forged = KeyChange(
        b"x", change.issuer, change.issuer_key, KeyStep.ADD, NOW_MS, False, key_of(1), key_id=keyring.primary
    )
    before = keyring.encode()
    assert not change_keys(keyring, forged)
    assert keyring.encode() == before


# --- retired keys -------------------------------------------------------------------------------------

ALICE, BOB = make_identity("alice").id, make_identity("bob").id


def test_retired_key_is_accepted_from_former_members_only() -> None:
    """A retired key is accepted from former members alone, so that they can get the new one; after a restart, too."""
    keyring = make_keyring()
    old, secret = keyring.primary, keyring.key_for(keyring.primary)
    use_key(keyring, add_key(keyring, key_of(1), NOW_MS), NOW_MS)
    change_keys(keyring, sign_change(keyring, KeyStep.RETIRE, old, NOW_MS), frozenset({ALICE}))
    assert keyring.key_for(old, ALICE) == secret
    assert keyring.key_for(old, BOB) is keyring.key_for(old) is None
    assert list(keyring.keys_for(ALICE)) == [id_of(1), old]
    assert list(keyring.keys_for(BOB)) == list(keyring.keys_for(None)) == [id_of(1)]
    assert list(keyring.all_keys()) == [id_of(1), old]
    again = keyring.copy()
    assert (again.key_for(old, ALICE), again.key_for(old, BOB)) == (secret, None)
    assert again.former_members == {ALICE}


def test_retired_keys_are_bounded() -> None:
    keyring = make_keyring()
    for number in range(1, 40):
        former = keyring.primary
        use_key(keyring, add_key(keyring, key_of(number), NOW_MS), NOW_MS)
        change_keys(keyring, sign_change(keyring, KeyStep.RETIRE, former, NOW_MS), frozenset({ALICE}))
    assert len(keyring.keys_for(ALICE)) == 1 + FORMER_MAX
    assert len([change for change in keyring.changes if change.step is KeyStep.RETIRE]) == RETIRED_MAX


# --- requests -----------------------------------------------------------------------------------------

REQUESTS: list[tuple[str, Callable[[Keyring], object]]] = [
    ("31", lambda keyring: keyring.plan_add(bytes(31), NOW_MS)),
    ("already installed", lambda keyring: keyring.plan_add(key_of(1), NOW_MS)),
    ("was retired", lambda keyring: keyring.plan_add(key_of(2), NOW_MS)),
    ("is not installed", lambda keyring: keyring.plan_use(b"none", NOW_MS)),
    ("is not installed", lambda keyring: keyring.plan_use(id_of(2), NOW_MS)),
    ("is not installed", lambda keyring: keyring.plan_retire(b"none", NOW_MS)),
    ("in use", lambda keyring: keyring.plan_retire(keyring.primary, NOW_MS)),
]


@pytest.mark.parametrize(("sentence", "request_"), REQUESTS)
def test_keyring_refuses_impossible_requests(sentence: str, request_: Callable[[Keyring], object]) -> None:
    keyring = make_keyring()
    add_key(keyring, key_of(1), NOW_MS)
    add_key(keyring, key_of(2), NOW_MS)
    retire_key(keyring, id_of(2), NOW_MS)
    with pytest.raises(InvalidRequest, match=sentence):
        request_(keyring)


def test_keyring_lists_without_secrets() -> None:
    """A listing has each key's id and time, and which one is in use, and no secrets."""
    keyring = make_keyring()
    new = add_key(keyring, key_of(1), NOW_MS + 7)
    assert keyring.listing() == ((keyring.primary, NOW_MS, True), (new, NOW_MS + 7, False))


# --- encoding -----------------------------------------------------------------------------------------

HELD = ((key_of(1), 1, 1, b""),)


@pytest.mark.parametrize(
    "value",
    [
        (1, CLUSTER, HELD, (), ()),
        (2, b"short", HELD, (), ()),
        (2, CLUSTER, ((b"short", 1, 1, b""),), (), ()),
        (2, CLUSTER, ((key_of(1), -1, 1, b""),), (), ()),
        (2, CLUSTER, ((key_of(1), 1, True, b""),), (), ()),
        (2, CLUSTER, ((key_of(1), 1, 1, b"short"),), (), ()),
        (2, CLUSTER, ((key_of(1), 1, 0, b""),), (), ()),
        (2, CLUSTER, (), (), ()),
        (2, CLUSTER, HELD, (b"12345",), ()),
        (2, CLUSTER, HELD, (), (b"x",)),
        (2, CLUSTER, HELD, ()),
        (4, CLUSTER, HELD, (), (), (), ((id_of(1), ()),), ()),
        "keyring",
    ],
)
def test_keyring_out_of_bounds_is_malformed(value: object) -> None:
    with pytest.raises(MalformedMessage):
        Keyring.decode(pack(value))


def test_keyring_of_version_3_is_read() -> None:
    """A keyring that was stored without its rotations keeps its keys, and its retired ones admit the same members."""
    keyring = Keyring.decode(pack((3, CLUSTER, HELD, (id_of(2),), (), (((key_of(2), 1, 1, b""), (), ALICE),))))
    assert keyring.key_ids == (id_of(1),)
    assert keyring.key_for(id_of(2), ALICE) == key_of(2)


def test_rotation_in_progress_is_stored() -> None:
    """A node that starts again between the steps of a rotation still ends the keys that came before."""
    keyring = make_keyring()
    add_key(keyring, key_of(1), NOW_MS)
    change_keys(keyring, sign_change(keyring, KeyStep.ADD, key_of(2), NOW_MS + 1, rotates=True))
    again = keyring.copy()
    use_key(again, id_of(2), NOW_MS + 2)
    assert again.settle(known_for, lambda _: frozenset({ALICE}), lambda _, __: False)
    assert again.key_ids == (id_of(2),)
    ended = again.copy().former(OLDEST)
    assert ended is not None
    assert (ended.is_ended, ended.members) == (True, frozenset({ALICE}))


@given(st.binary(max_size=1_300))
def test_keyring_survives_arbitrary_bytes(blob: bytes) -> None:
    with pytest.raises(MalformedMessage):
        Keyring.decode(blob)


def test_former_key_is_not_added_again() -> None:
    """Its ID is no longer in the retired list. A key that is both installed and former could empty the keyring."""
    keyring = make_keyring()
    key_file = keyring.copy()
    first = keyring.key_for(OLDEST) or b""
    for number in range(1, RETIRED_MAX + 2):
        add_key(keyring, key_of(number), NOW_MS + number)
        if number == 1:
            use_key(keyring, id_of(1), NOW_MS + 1)
        retire_key(keyring, OLDEST if number == 1 else id_of(number), NOW_MS + number)
    assert keyring.former(OLDEST) is not None
    change_keys(keyring, sign_change(keyring, KeyStep.ADD, first, NOW_MS))
    keyring.merge(key_file)
    assert keyring.key_ids == (id_of(1),)


def test_rotation_ends_no_later_key_of_the_key_file() -> None:
    """The rotation's key was replaced by hand before the file was copied, and its changes come without that key's."""
    keyring = Keyring.from_keys(make_keyring().cluster_id, [(NOW_MS + 3, key_of(2))], 0, NOW_MS + 4)
    change_keys(keyring, sign_change(keyring, KeyStep.ADD, key_of(1), NOW_MS + 1, rotates=True))
    change_keys(keyring, sign_change(keyring, KeyStep.USE, id_of(1), NOW_MS + 2, rotates=True))
    keyring.settle(known_for, lambda _: frozenset(), lambda _, __: False)
    assert keyring.primary == id_of(2)


def test_new_key_file_is_adopted_in_full() -> None:
    """It was copied between `keys use` and `keys retire`, and so still has the key of the former file."""
    keyring, cluster = make_keyring(), make_keyring()
    add_key(cluster, key_of(1), NOW_MS + 1)
    use_key(cluster, id_of(1), NOW_MS + 2)
    assert keyring.merge(cluster)
    assert keyring.digest == cluster.digest


@pytest.mark.parametrize(("added", "used"), [(NOW_MS * 2, NOW_MS), (NOW_MS, NOW_MS * 2)])
def test_new_change_exceeds_the_versions_of_both_steps(added: int, used: int) -> None:
    keyring = Keyring.from_keys(CLUSTER, [(added, key_of(1)), (1, key_of(2))], 0, used)
    assert keyring.plan_add(key_of(3), NOW_MS) == keyring.plan_use(id_of(2), NOW_MS) == NOW_MS * 2 + 1


def test_unused_key_with_the_maximum_version_does_not_saturate_a_use() -> None:
    keyring = Keyring.from_keys(CLUSTER, [(5, key_of(1)), (KEY_VERSION_MAX, key_of(2))], 0, 5)
    assert (keyring.highest_version, keyring.plan_use(id_of(2), NOW_MS)) == (5, NOW_MS)
