"""Encoding of checks: round trips with clipped output, bounds, and MalformedMessage as the only error."""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus, clip_output
from shoal.protocol.catalog.external_definition import ExternalDefinition
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.wire.field import pack, unpack
from tests.protocol.catalog.sample import checks

CHECK = Check("c", "n", CheckStatus.WARNING, "notes", "out", "web", CheckKind.TTL)
KIND, DEFINITION = 5, 6
"""The indexes of these fields in a check's value."""


@pytest.mark.slow
@given(checks)
def test_check_round_trip_clips_the_output(check: Check) -> None:
    """A check is equal after decoding except for clipped output and notes; encoded again it is the same bytes."""
    travelled = Check.decode(check.id, check.encode())
    assert travelled == replace(check, output=clip_output(check.output), notes=travelled.notes)
    assert check.notes.startswith(travelled.notes)
    assert travelled.notes == check.notes or len(travelled.notes.encode()) > 1_532
    assert Check.decode(check.id, travelled.encode()) == travelled
    assert check.checked() == check


def test_check_bytes_do_not_change() -> None:
    """The bytes of a check do not change: members of different versions decode each other's."""
    assert CHECK.encode().hex() == "96a16e01a56e6f746573a36f7574a377656201"


@given(st.text(max_size=50), st.integers(1, 300))
def test_long_notes_are_clipped_when_encoded(text: str, times: int) -> None:
    """Notes are clipped to 512 characters and 1,536 bytes, which earlier versions accept, between characters."""
    check = replace(CHECK, notes=text * times)
    assert check.checked() == check
    travelled = Check.decode("c", check.encode()).notes
    assert check.notes.startswith(travelled)
    assert len(travelled) <= 512
    assert len(travelled.encode()) <= 1_536
    assert travelled == check.notes or len(travelled) == 512 or len(travelled.encode()) > 1_532


def test_service_with_the_longest_id_accepts_any_maintenance_reason() -> None:
    id = "\N{FISH}" * 120
    Check(
        f"_service_maintenance:{id[:-1]}", "Service Maintenance Mode", notes="\N{FISH}" * 5_000, service_id=id
    ).checked()


@given(st.text())
def test_clipped_output_is_a_prefix(text: str) -> None:
    """A clipped output is the beginning, at most 512 bytes, cut between characters; a short one is unchanged."""
    clipped = clip_output(text)
    size = len(clipped.encode())
    assert size <= 512
    assert text.startswith(clipped)
    assert clipped == text or size > 508


def test_clip_output_replaces_surrogates() -> None:
    """Half a surrogate pair, which JSON can contain, becomes a question mark."""
    assert clip_output("a\ud800b") == "a?b"


@given(
    st.sampled_from([CHECK, Check("c", "n"), replace(CHECK, external=ExternalDefinition("tcp", '{"TCP":"db:5432"}'))]),
    st.one_of(st.none(), st.integers(0, 9), st.text(), st.binary(), st.booleans()),
)
def test_check_with_a_mutated_field_is_decoded_or_malformed(check: Check, value: Any) -> None:
    """A field of another type or size is malformed; an unknown kind or an invalid definition is shown as none.

    Generating a value costs far more than decoding a check, so each value is tried in every field.
    """
    valid = unpack(check.encode())
    for index in range(len(valid)):
        fields = list(valid)
        fields[index] = value
        data = pack(fields)
        try:
            read = Check.decode(check.id, data)
        except MalformedMessage:
            assert index != DEFINITION
            continue
        if index == DEFINITION:
            assert read == replace(check, external=None)
        else:
            assert read.encode() == data or (index == KIND and read == replace(check, kind=CheckKind.NONE))


@pytest.mark.slow
@given(checks, st.lists(st.one_of(st.none(), st.integers(0, 9), st.text(max_size=9)), max_size=8))
def test_extra_check_fields_from_later_versions_are_ignored(check: Check, more: list[Any]) -> None:
    assert Check.decode("a", pack([*unpack(check.encode()), *more])) == Check.decode("a", check.encode())


@pytest.mark.parametrize(
    "beyond",
    [
        {"id": ""},
        {"id": "x" * 321},
        {"id": "\N{FISH}" * 128},
        {"name": ""},
        {"name": "x" * 321},
        {"notes": "\ud800"},
        {"service_id": "x" * 256},
        {"notes": "\N{FISH}" * 512, "name": "\N{FISH}" * 320, "service_id": "\N{FISH}" * 255},
    ],
    ids=lambda beyond: next(iter(beyond)),
)
def test_check_beyond_its_bounds_is_refused(beyond: dict[str, Any]) -> None:
    with pytest.raises(InvalidRequest) as refused:
        replace(CHECK, **beyond).checked()
    assert len(str(refused.value)) < 500


def test_received_check_output_is_limited_in_bytes() -> None:
    fields = list(unpack(CHECK.encode()))
    for output in ("x" * 513, "\N{FISH}" * 129):
        fields[3] = output
        with pytest.raises(MalformedMessage):
            Check.decode("a", pack(fields))
