"""The index of names: members are keyed by id, and found by name."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.members import name_index
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import format_ulid
from shoal.protocol.wire.message import Claim
from tests.protocol.wire.sample import Author, author

ME, OLDER, YOUNGER = author(1), author(2), author(3)


def members() -> Membership:
    """Return a list with two members named `twin`."""
    held = Membership(ME.id, Settings.lan())
    for record in (
        ME.record(5, name="me", tags={"region": "eu"}),
        YOUNGER.record(5, name="twin", tags={"region": "us"}),
        OLDER.record(5, name="twin", tags={"region": "eu"}),
    ):
        held.apply(0.0, Claim(record))
    return held


def get(held: Membership, who: Author) -> Member:
    """Return a listed member."""
    member = held.get(who.id)
    assert member is not None
    return member


SUFFIXED = f"twin~{format_ulid(YOUNGER.id)[-4:]}"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("me", ME),
        ("me.eu", ME),
        ("me.us", None),
        ("twin", OLDER),
        ("twin.eu", OLDER),
        (SUFFIXED, YOUNGER),
        (SUFFIXED.lower(), YOUNGER),
        (SUFFIXED + ".us", YOUNGER),
        (format_ulid(YOUNGER.id), YOUNGER),
        (format_ulid(YOUNGER.id).lower(), YOUNGER),
        ("nobody", None),
        ("", None),
        ("~", None),
        (".", None),
        ("twin~ZZZZ", None),
        ("é" * 26, None),
    ],
)
def test_lookup_by_name_region_suffix_and_id(text: str, expected: Author | None) -> None:
    found = members().find(text)
    assert (found.id if found else None) == (expected.id if expected else None)


def test_name_index_shows_the_older_member_under_the_plain_name() -> None:
    """Of two members with one name the older is shown under it, the other with the last four characters of its id."""
    held = members()
    assert held.shown_name(get(held, OLDER)) == "twin"
    assert held.shown_name(get(held, YOUNGER)) == SUFFIXED


def test_name_index_live_member_keeps_the_name_of_one_that_left() -> None:
    """A live member keeps a name against one that left, whatever their ids."""
    held = members()
    held.apply(0.0, Claim(OLDER.record(6, name="twin", has_left=True)))
    assert held.shown_name(get(held, YOUNGER)) == "twin"
    assert held.find("twin") is get(held, YOUNGER)
    assert held.name_holder("twin") is get(held, YOUNGER)


def test_rename_frees_the_old_name() -> None:
    held = members()
    held.apply(0.0, Claim(OLDER.record(6, name="single")))
    assert held.shown_name(get(held, YOUNGER)) == "twin"
    assert held.find("single") is get(held, OLDER)


def test_removal_frees_the_name() -> None:
    held = members()
    held.apply(0.0, Claim(ME.accuse(OLDER.id, 5)))
    member = get(held, OLDER)
    held.mark_failed(0.0, member)
    held.forget(member, 0.0)
    assert held.find("twin") is get(held, YOUNGER)
    assert held.shown_name(get(held, YOUNGER)) == "twin"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("ME", ME),
        ("Me.eu", ME),
        ("ME.us", None),
        ("TWIN", OLDER),
        (SUFFIXED.upper(), YOUNGER),
        (SUFFIXED.upper() + ".us", YOUNGER),
        (format_ulid(YOUNGER.id), YOUNGER),
        ("NOBODY", None),
        ("", None),
    ],
)
def test_case_insensitive_lookup(text: str, expected: Author | None) -> None:
    """A search in any case finds a member; the exact search, which changes use, does not."""
    held = members()
    found = held.find_in_any_case(text)
    assert (found.id if found else None) == (expected.id if expected else None)
    if text.rpartition("~")[0] not in ("", "twin") or text in ("ME", "TWIN"):
        assert held.find(text) is None


def test_suffix_lookup_does_not_format_every_id(monkeypatch: pytest.MonkeyPatch) -> None:
    """A search by suffix formats only the id that it finds, even if thousands of members have one name."""
    written: list[bytes] = []

    def write(id: bytes) -> str:
        written.append(id)
        return format_ulid(id)

    monkeypatch.setattr(name_index, "format_ulid", write)
    held = Membership(ME.id, Settings.lan())
    for index in range(300, 800):
        held.apply(0.0, Claim(author(index).record(5, name="twin")))
    wanted = author(700)
    assert held.find(f"twin~{format_ulid(wanted.id)[-4:]}") is get(held, wanted)
    assert written == [wanted.id]


def test_name_index_finds_the_exact_name_first() -> None:
    """Two members whose names differ in case are each found by their exact name while they are alive."""
    held = members()
    held.apply(0.0, Claim(OLDER.record(6, name="Me")))
    assert held.find_in_any_case("me") is get(held, ME)
    assert held.find_in_any_case("Me") is get(held, OLDER)
    assert held.find_in_any_case("mE") is min((get(held, ME), get(held, OLDER)), key=lambda member: member.id)
    held.apply(0.0, Claim(OLDER.record(7, name="Me", has_left=True)))
    assert held.find_in_any_case("Me") is get(held, ME)


NAMES = ("a", "A", "ab", "aB", "AB")


@pytest.mark.slow
@given(st.lists(st.tuples(st.sampled_from((OLDER, YOUNGER, author(4))), st.sampled_from(NAMES), st.booleans())))
def test_case_insensitive_lookup_matches_a_scan_after_any_changes(acts: list[tuple[Author, str, bool]]) -> None:
    held = Membership(ME.id, Settings.lan())
    for incarnation, (who, name, has_left) in enumerate(acts, 1):
        held.apply(0.0, Claim(who.record(incarnation, name=name, has_left=has_left)))
        for text in NAMES:
            alike = [one for one in held if one.record.name.lower() == text.lower()]
            exact = [one for one in alike if one.record.name == text and one.is_live]
            wanted = min(exact or alike, key=lambda one: (not one.is_live, one.id), default=None)
            found = held.find_in_any_case(text)
            if wanted is None or wanted.is_live:
                assert found is wanted
            else:
                assert found in alike
