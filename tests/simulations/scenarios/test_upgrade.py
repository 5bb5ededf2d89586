"""Rolling upgrades: current members must carry data of the next protocol version."""

import pytest
from msgspec.structs import replace

from shoal.protocol.error import MalformedMessage
from shoal.protocol.security.verifier import Verifier
from shoal.protocol.wire.statement import Record, Statement
from shoal.simulations.faults import Crash, Restart
from shoal.simulations.plan import Plan, Planned
from shoal.simulations.result import Violation
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.world.later_version import LATER_MESSAGE, is_later

SCENARIO = SCENARIOS["rolling_upgrade"]


def violations(seed: int) -> tuple[Violation, ...]:
    """Return the violations of an encrypted five-node run."""
    return Run(replace(SCENARIO.plan(seed, 5), encode=True), SCENARIO).carry_out("").violations


@pytest.mark.long
def test_upgrade_fails_if_members_reject_unknown_fields(monkeypatch: pytest.MonkeyPatch) -> None:
    """Members that drop a packet for a longer record never get the current record of an upgraded one."""
    open_statement = Verifier.open_statement

    def refuse(self: Verifier, raw: bytes) -> Statement | None:
        statement = open_statement(self, raw)
        if isinstance(statement, Record) and statement.protocol_range.highest > 1:
            raise MalformedMessage("record is not an array of 15")
        return statement

    with monkeypatch.context() as broken:  # only about one plan in three exposes the defect
        broken.setattr(Verifier, "open_statement", refuse)
        caught = next(filter(violations, range(1, 17)), None)
    assert caught is not None
    assert violations(caught) == ()


def test_upgrade_counts_the_messages_of_the_next_version() -> None:
    """Members of both versions are there at the end, and the old ones have skipped messages that they do not know."""
    faults = (Planned(0.0, Crash(0)), Planned(1.0, Restart(0, later=True)))
    plan = Plan(scenario="rolling_upgrade", seed=1, nodes=4, faults=faults, lasts_s=20.0)
    run = Run(plan, SCENARIO)
    assert run.carry_out("").violations == ()
    assert {is_later(node.profile) for node in run.members} == {False, True}
    assert all(node.engine.counters.unknown_messages[LATER_MESSAGE.kind] for node in run.members[1:])
