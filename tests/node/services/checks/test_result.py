"""How much of an output is kept."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.node.services.checks.result import Tail, timed_out
from shoal.protocol.catalog.check import clip_text


@pytest.mark.slow
@given(st.lists(st.binary(max_size=3_000), max_size=12))
def test_tail_keeps_the_last_4096_bytes_and_notes_truncation(parts: list[bytes]) -> None:
    tail = Tail()
    for part in parts:
        tail.add(part)
    whole = b"".join(parts)
    kept = whole[-4_096:].decode(errors="replace")
    assert tail.text() == (kept if len(whole) <= 4_096 else f"Captured 4096 of {len(whole)} bytes\n...\n{kept}")


def test_clip_text_cuts_at_4096_bytes() -> None:
    """A text is clipped at 4,096 bytes, a cut character becomes U+FFFD, and surrogates cause no error."""
    assert clip_text("x" * 4_096) == "x" * 4_096
    assert clip_text("x" * 4_097) == "x" * 4_096 + " ... (captured 4096 of 4097 bytes)"
    assert clip_text("x" * 4_095 + "\N{SNOWMAN}") == (
        "x" * 4_095 + "\N{REPLACEMENT CHARACTER} ... (captured 4096 of 4098 bytes)"
    )
    assert clip_text("\udcff") == "?"


@pytest.mark.parametrize(
    ("seconds", "text"), [(0.1, "100ms"), (1, "1s"), (30.0, "30s"), (1.5, "1.5s"), (90, "1m30s"), (3_600, "1h0m0s")]
)
def test_duration_is_formatted_as_in_go(seconds: float, text: str) -> None:
    assert f"({text})" in timed_out(seconds).output
