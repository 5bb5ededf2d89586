"""How long an outage lasted, as the history puts it."""

import pytest

from shoal.node.health.wording import format_span


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0, "0.1s"), (0.34, "0.3s"), (0.96, "1s"), (59.7, "1m"), (242, "4m 2s"), (3_605, "1h"), (97_300, "1d 3h")],
)
def test_a_span_has_its_two_largest_units(seconds, text):
    assert format_span(seconds) == text
