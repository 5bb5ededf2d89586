"""The failover benchmark times only real answers, and its results reach the report."""

from contextlib import nullcontext

import dns.message
import dns.rcode
import dns.rrset
import pytest

from shoal.benchmarks.compare.network import why_no_switch
from shoal.benchmarks.discovery.failover import SCENARIOS, summarize
from shoal.benchmarks.discovery.lookups import Lookup
from shoal.benchmarks.report.parts import PARTS
from shoal.benchmarks.report.tables import build_tables, missed_targets
from shoal.simulations.machine import Machine, this_machine
from tests.clients.client_process import find_program

NAME = "db.query.consul."
PRIMARY, STANDBY = "10.0.0.1", "10.0.0.2"


@pytest.mark.parametrize(
    ("expected", "rcode", "addresses", "is_satisfied"),
    [
        ([STANDBY], dns.rcode.NOERROR, [STANDBY], True),
        ([STANDBY], dns.rcode.NOERROR, [PRIMARY, STANDBY], False),
        ([STANDBY], dns.rcode.NXDOMAIN, [], False),
        ([], dns.rcode.NXDOMAIN, [], True),
        ([], dns.rcode.SERVFAIL, [], False),
    ],
)
def test_only_the_expected_answer_stops_the_clock(expected, rcode, addresses, is_satisfied):
    response = dns.message.make_response(dns.message.make_query(NAME, "A"))
    response.set_rcode(rcode)
    response.answer += [dns.rrset.from_text(NAME, 0, "IN", "A", address) for address in addresses]
    assert Lookup(nullcontext, NAME, frozenset(expected)).is_satisfied_by(response.to_wire()) == is_satisfied


@pytest.mark.parametrize(("median_s", "verdicts", "miss_count"), [(5.9, 0, 0), (6.1, 0, 1), (5.9, 1, 1)])
def test_slow_failover_or_false_verdict_of_shoal_is_a_missed_target(median_s, verdicts, miss_count):
    samples = {
        "shoal": {"failover": [1, median_s, 20], "false verdicts": [verdicts]},
        "consul": {"failover": [4, 5, 6], "false verdicts": [3]},
    }
    output = {"figures": [one.as_json() for one in summarize(SCENARIOS[0], samples)]}
    part = PARTS["failover"].to_result(output, Machine("cpu", 2, "Linux", "CPython", "abc"), is_tiny=False)
    assert len(missed_targets({"failover": part})) == miss_count


@pytest.mark.long
@pytest.mark.end_to_end
def test_tiny_run_measures_every_row_of_both_products():
    find_program("consul")
    if reason := why_no_switch():
        pytest.skip(reason)
    part = PARTS["failover"].measure(this_machine(), is_tiny=True)
    keys = ("failover", "remote", "false verdicts", "outage verdicts")
    expected = {f"{name}: small {key}" for name in ("shoal", "consul") for key in keys}
    assert set(part.readings) == expected | {"shoal: small ratio"}
    assert len(build_tables({"failover": part})["failover"].rows) == len(part.readings)
