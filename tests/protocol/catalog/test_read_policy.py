"""Every decision of a node in doubt. After a change of rule, run this module to rewrite read_policy.txt."""

import re
from itertools import product
from pathlib import Path

import pytest

from shoal.protocol.catalog.read_policy import Api, Guard, Knowledge, Outcome, ReadState, Result, decide
from tests.support import ROOT

TABLE = Path(__file__).with_name("read_policy.txt")
STATES = [ReadState(*values) for values in product(Knowledge, Guard, (False, True))]
LEGEND = """\
The outcome of read_policy.decide for every input. A dot means that the result is served unmarked.
The columns of each API are the results ORDINARY, LIST, ONLY_DOUBTED, NOTHING, REMNANT and NO_RECORD.
"""


def render_row(state):
    decisions = {api: [decide(api, result, state) for result in Result] for api in Api}
    words = [
        ["." if one.outcome is Outcome.SERVE else one.outcome.name.lower() for one in row] for row in decisions.values()
    ]
    reasons = sorted({one.reason for row in decisions.values() for one in row} - {""})
    inputs = [state.knowledge.name, state.guard.name, "yes" if state.is_peer_returning else "no"]
    return join(inputs, [" ".join(word.ljust(4) for word in row) for row in words], "; ".join(reasons))


def join(inputs, outcomes, reason):
    cells = [" ".join(one.ljust(9) for one in inputs), *(one.ljust(29) for one in outcomes), reason]
    return " | ".join(cells).rstrip()


def render():
    heading = join(["knowledge", "guard", "returning"], [api.name for api in Api], "reason")
    return "\n".join([LEGEND, heading, *map(render_row, STATES), ""])


def test_every_combination_has_the_listed_outcome():
    assert render().splitlines() == TABLE.read_text("utf-8").splitlines()


DOUBTS = (Knowledge.PARTIAL, Knowledge.ISOLATED)
SITUATIONS = {
    "Has a partial view": [ReadState(one) for one in (*DOUBTS, Knowledge.FULL, Knowledge.UNJOINED)],
    "Has just been left alone": [ReadState(one, Guard.ON) for one in DOUBTS],
    "Is still alone after `isolation_grace`": [ReadState(one, Guard.EXPIRED) for one in DOUBTS],
    "Is loading the catalog": [ReadState(Knowledge.LOADING, guard) for guard in Guard],
    "Cannot load it, or is about to exit": [
        ReadState(*one) for one in product((Knowledge.STALLED, Knowledge.STOPPING), Guard)
    ],
}
INTERFACES = {"All": list(Api), "Consul, Nomad": [Api.DIALECT], "DNS, native": [Api.DNS, Api.NATIVE]}
COLUMNS = {
    "An ordinary result": Result.ORDINARY,
    "A list of services": Result.LIST,
    "Only instances in doubt": Result.ONLY_DOUBTED,
    "An empty result": Result.NOTHING,
}
CELLS = {"Marked": Outcome.MARK, "Error": Outcome.FAIL, "Waits": Outcome.HOLD}


def read_manual():
    """Return the rows of the manual's table of responses, by column."""
    page = (ROOT / "docs/services-reference.md").read_text("utf-8")
    table = page[page.index("| The agent | Interface |") :].partition("\n\n")[0]
    table = re.sub(r"\[([^]]*)]\([^)]*\)", r"\1", table)
    heading, _, *rows = ([cell.strip() for cell in line.strip("|").split("|")] for line in table.splitlines())
    return [dict(zip(heading, row, strict=True)) for row in rows]


@pytest.mark.parametrize("situation", SITUATIONS)
def test_manual_has_the_same_outcomes(situation):
    rows = [row for row in read_manual() if row["The agent"] == situation]
    documented = {
        (api, result): {CELLS[row[column]]}
        for row in rows
        for api in INTERFACES[row["Interface"]]
        for column, result in COLUMNS.items()
    }
    decided = {
        (api, result): {decide(api, result, state).outcome for state in SITUATIONS[situation]}
        for api, result in product(Api, COLUMNS.values())
    }
    assert documented == decided


def test_manual_has_no_unchecked_row():
    assert {row["The agent"] for row in read_manual()} == SITUATIONS.keys()


if __name__ == "__main__":
    TABLE.write_text(render(), "utf-8")
