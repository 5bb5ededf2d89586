"""A receiver of the previous release applies the whole-value patterns of an event that this checkout fires."""

import pytest

from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

PATTERNS = {"prod": False, "pre|prod": False, "(?i)PRE|PROD": False, "": False, "(?i)DEV|PREPROD": True, ".*prod": True}


def test_released_receiver_matches_whole_values(released, cluster):
    new, old = cluster.make("new"), cluster.make("old")
    old.command = released
    cluster.start_made()
    assert old.shoal("tags", "--set", "env=preprod").returncode == 0
    wait_until("the tag arrives", lambda: new.rows().get("old", {}).get("tags") == {"env": "preprod"})
    for pattern in PATTERNS:
        assert new.shoal("event", f"env={pattern}", "--tag", f"env={pattern}").returncode == 0

    def delivered():
        return [event["name"] for event in old.get("/v1/cluster/user-events")["events"]]

    selected = [f"env={pattern}" for pattern, is_selected in PATTERNS.items() if is_selected]
    wait_until("the last event arrives", lambda: selected[-1] in delivered())
    assert delivered() == selected
