"""The checkers for real agents report exactly one finding per violation."""

from collections import Counter
from typing import Any

from shoal.simulations.processes.checker import (
    Finding,
    accusations_by,
    accused_others,
    binding_moved,
    bindings,
    dialects_differ,
    other_self,
    status_differs,
    tags_differ,
    views_differ,
    wrongly_failed,
)


def _row(name: str, **changes: Any) -> dict[str, Any]:
    row = {"name": name, "id": f"ID-{name}", "address": f"{name}:7946", "status": "alive", "incarnation": 5, "tags": {}}
    return row | changes


def _view(*rows: dict[str, Any]) -> dict[str, dict[str, Any]]:
    return {row["name"]: row for row in rows}


def _event(event: str, name: str, **fields: Any) -> dict[str, Any]:
    return {"event": event, "name": name, **fields}


BOTH = _view(_row("n1"), _row("n2"))


def test_expected_status_has_no_findings() -> None:
    """Only the agents and members that are named are checked."""
    views = {"n1": _view(_row("n1"), _row("n2", status="failed")), "n2": {}}
    assert status_differs(views, {"n1": {"n2": "failed"}}) == []


def test_unexpected_status_names_agent_member_and_both_statuses() -> None:
    """Covers a wrong status, a missing member and an unresponsive agent."""
    views = {"n1": BOTH, "n3": _view(_row("n3")), "n4": {}}
    wanted = {name: {"n2": "failed"} for name in views}
    assert status_differs(views, wanted) == [
        Finding("status", "n1", "n1 shows n2 as alive, expected failed"),
        Finding("status", "n3", "n3 shows n2 as missing, expected failed"),
        Finding("status", "n4", "n4 does not respond over HTTP"),
    ]


def test_view_comparison_ignores_local_measurements() -> None:
    assert views_differ({"n1": BOTH, "n2": _view(_row("n1", rtt_s=0.1), _row("n2", is_local=True))}) == []


def test_differing_views_have_one_finding_per_member() -> None:
    other = _view(_row("n1"), _row("n2", incarnation=6), _row("n3"))
    (newer, unlisted) = views_differ({"n1": BOTH, "n2": other})
    assert (newer.checker, newer.node) == ("one_view", "n2")
    assert "alive 6" in newer.text
    assert "alive 5" in newer.text
    assert unlisted.text.endswith("but not listed at n1")


def test_nomad_api_may_show_a_suspect_as_alive() -> None:
    nomad = {"Members": [{"Name": "n1.global", "Status": "alive"}, {"Name": "n.2.global", "Status": "left"}]}
    assert dialects_differ("n1", _view(_row("n1", status="suspect"), _row("n.2", status="left")), nomad) == []


def test_status_mismatch_between_apis_is_reported() -> None:
    nomad = {"Members": [{"Name": "n1.global", "Status": "alive"}, {"Name": "n2.global", "Status": "failed"}]}
    found = dialects_differ("n1", BOTH, nomad)
    assert found == [Finding("dialects", "n1", "n1 shows n2 as alive in the native API but failed in the Nomad API")]


def test_only_verdicts_on_healthy_members_are_reported() -> None:
    logs = {"n1": [_event("member-failed", "n3"), _event("member-suspect", "n2"), _event("member-failed", "n2")]}
    found = wrongly_failed(logs, lambda _, subject: subject == "n3")
    assert found == [Finding("wrongly_failed", "n1", "n1 declared n2 failed although it was up and reachable")]


def test_accusations_are_attributed_to_their_author() -> None:
    """Other agents' logs identify the author by signer ID, and its own log by its verdicts."""
    logs = {
        "n1": [_event("member-suspect", "n3", by="ID-n2"), _event("member-suspect", "n2", by="ID-n1")],
        "n2": [_event("member-suspect", "n1", by="ID-n3"), _event("member-failed", "n3")],
    }
    assert accusations_by(logs, "n2", "ID-n2") == Counter({("member-suspect", "n3"): 1, ("member-failed", "n3"): 1})


def test_only_accusations_after_the_pause_are_reported() -> None:
    known = Counter({("member-suspect", "n3"): 1})
    assert accused_others(known, known, "n2") == []
    found = accused_others(known + Counter({("member-suspect", "n1"): 1}), known, "n2")
    assert found == [Finding("accuses_nobody", "n2", "n2 accused n1 after resuming (member-suspect)")]


def test_restart_with_same_id_and_higher_incarnation_passes() -> None:
    """The address may change."""
    views = {"n1": _view(_row("n2", incarnation=6, address="n2:1"))}
    assert other_self(views, _row("n2")) == []


def test_incorrect_restart_is_reported_at_each_agent() -> None:
    """Covers a different ID, an unchanged incarnation and a missing member."""
    views = {"n1": _view(_row("n2", id="NEW", incarnation=9)), "n3": BOTH, "n4": {}}
    found = other_self(views, _row("n2"))
    assert [finding.text for finding in found] == [
        "n2 has id NEW at n1; it was ID-n2",
        "n2 has incarnation 5 at n3, not above 5",
        "n4 does not list n2",
    ]
    assert {finding.checker for finding in found} == {"same_self"}


def test_new_or_rebound_name_is_reported() -> None:
    views = {"n1": BOTH, "n2": _view(_row("n1"), _row("n2", address="x:1"), _row("n2~ABCD"))}
    assert binding_moved({"n1": BOTH}, bindings(BOTH)) == []
    found = binding_moved(views, bindings(BOTH))
    assert [finding.text for finding in found] == [
        "n2 is ID-n2 x:1 at n2; it was ID-n2 n2:7946",
        "n2~ABCD is ID-n2~ABCD n2~ABCD:7946 at n2; it was nobody",
    ]


def test_lost_and_unacknowledged_tags_are_reported() -> None:
    views = {"n1": _view(_row("n2", tags={"a": "1"})), "n3": _view(_row("n2", tags={"a": "1", "no": "2"})), "n4": BOTH}
    found = tags_differ(views, "n2", {"a": "1"})
    assert [(finding.checker, finding.node) for finding in found] == [("tags_kept", "n3"), ("tags_kept", "n4")]
