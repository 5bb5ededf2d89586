"""Which member a name, `name~last4`, `name.region` or ID refers to."""

from itertools import permutations

import pytest

from shoal.protocol.member_names import Label, find_listed

PLAIN = Label("01HF7YAT00J5H9TKGZ2Q3W8X4A", "n1", "global")
NAMESAKE = Label("01HF7YAT00J5H9TKGZ2Q3W8X4B", "n1~8X4B", "europe")
DOTTED = Label("01HF7YAT00J5H9TKGZ2Q3W8X4C", "n1.global", "global")
NAMED_LIKE_AN_ID = Label("01HF7YAT00J5H9TKGZ2Q3W8X4D", PLAIN.id, "global")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("n1", PLAIN),
        ("n1~8X4A", PLAIN),
        ("n1~8X4A.global", PLAIN),
        (PLAIN.id, PLAIN),
        (PLAIN.id.lower(), PLAIN),
        ("n1.global", DOTTED),
        ("n1.global.global", DOTTED),
        ("n1~8X4B", NAMESAKE),
        ("n1~8x4b.europe", NAMESAKE),
        (f"{PLAIN.id}.global", NAMED_LIKE_AN_ID),
        *((text, None) for text in ("", ".", "~", "N1", "n1.", "n1~", "n1~4B", "n1.europe", "n1~8X4C", ".global")),
    ],
)
def test_match_does_not_depend_on_the_order_of_the_list(text, expected):
    for members in permutations((PLAIN, NAMESAKE, DOTTED, NAMED_LIKE_AN_ID)):
        assert find_listed(text, members, lambda label: label) == expected


def test_name_with_region_matches_unless_it_is_another_members_name():
    assert find_listed("n1.global", [PLAIN, NAMESAKE], lambda label: label) == PLAIN
