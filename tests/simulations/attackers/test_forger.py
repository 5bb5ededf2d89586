"""Forgeries over datagrams and streams."""

import pytest

from shoal.simulations.world.signature_oracle import SignatureOracle
from tests.simulations.attackers.attack_harness import AttackHarness


@pytest.mark.slow
def test_forger_is_muted_under_every_id_and_no_forgery_is_stored() -> None:
    harness = AttackHarness("forger")
    attacker = harness.attack(5.0, 40.0)
    assert attacker.counts["forgeries"] >= 150
    assert harness.world.mute_count >= 50
    assert harness.forgeries_held() == 0
    assert (harness.impact.harms, harness.impact.suspicions) == ([], 0)


@pytest.mark.slow
def test_forger_hijacks_members_without_signature_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(SignatureOracle, "is_genuine", lambda oracle, statement: True)
    harness = AttackHarness("forger")
    harness.attack(5.0, 40.0)
    assert harness.world.mute_count == 0
    assert harness.impact.harms != []


def test_forger_is_muted_over_streams_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """A sync with a forged statement is aborted, and its sender is muted."""
    monkeypatch.setattr("shoal.simulations.attackers.forger.STREAM_EACH", 1)
    harness = AttackHarness("forger")
    attacker = harness.attack(3.0, 10.0)
    assert attacker.counts["datagrams"] == 0
    assert attacker.counts["forgeries"] >= 20
    assert harness.world.mute_count >= 20
    assert harness.forgeries_held() == 0
