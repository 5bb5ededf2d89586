"""`shoal history`."""

import json
import time
from datetime import datetime

import pytest

from shoal.cli.history import _as_timestamp
from shoal.node.journal.entry import clip

TIME = "2026-11-21T02:28:23.369Z"
ENTRY = {"time": TIME, "kind": "admin", "event": "leave", "name": "n\x1b1", "text": "left", "via": "POST /"}


def respond(agent, *entries, **fields):
    page = {"entries": entries, "next": None, "kinds": ["member"], "whole_since": TIME, "failure": ""}
    agent.answer("GET /v1/cluster/journal", page | fields)


def test_entries_are_escaped_and_oldest_first(agent, run):
    respond(agent, ENTRY | {"token": "ci", "token_id": "1", "address": "::1"}, ENTRY)
    _, first, second = run("history").stdout.splitlines()
    assert "\x1b" not in first
    assert (first.endswith("left [POST /]"), second.endswith("left [token ci from ::1]")) == (True, True)


def test_pages_are_fetched_up_to_the_limit(agent, run):
    respond(agent, ENTRY, next="7")
    assert json.loads(run("history", "--json", "--limit", "3").stdout)["entries"] == [ENTRY] * 3
    assert "--limit 0" in run("history", "--limit", "1").stderr


def test_it_says_what_may_be_missing(agent, run):
    respond(agent, failure="the disk is full")
    notes = run("history").stderr
    assert [part for part in ("No matching", "service, check, admin", "the disk is full") if part not in notes] == []


@pytest.mark.parametrize(
    ("blind", "state"), [("dc2", "down"), ("dc1", "unknown to this node"), ("*", "unknown to this node")]
)
def test_a_range_opens_with_the_state_of_the_named_service(agent, run, blind, state):
    rows = [("web", "dc1", "down"), ("pg", "dc1", "passing"), ("", blind, "unknown")]
    states = [dict(zip(("name", "datacenter", "status"), row, strict=True)) for row in rows]
    respond(agent, states=states, states_at=TIME)
    _, line = run("history", "Web", "--since", "1h").stdout.splitlines()
    assert line.endswith(f"web was {state} in dc1 at this time")
    assert run("history", "web", "--since", "2020-01-01", "--until", "2020-01-02").stdout == ""


def test_a_name_that_the_journal_truncates_has_its_opening_state(run, agent):
    name = "é" * 200
    respond(agent, states=[{"name": clip(name), "datacenter": "dc1", "status": "down"}], states_at=TIME)
    assert "was down in dc1 at this time" in " ".join(run("history", name, "--since", "1h").stdout.split())


@pytest.mark.parametrize("text", ["0:00", "12:30", "23:59:59"])
def test_a_time_of_day_is_its_latest_occurrence(text):
    moment = datetime.fromisoformat(_as_timestamp(text))
    assert text in f"{moment:%H:%M:%S}"
    assert 0 <= time.time() - moment.timestamp() <= 25 * 3_600
