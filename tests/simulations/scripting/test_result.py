"""The figures of a result agree with what a script sees for itself."""

import logging
import re
from collections import Counter
from dataclasses import asdict

import pytest
import trio

from shoal.testing import Fault, Result, simulate

pytestmark = pytest.mark.slow

STEP_S = 0.1


async def offer_web(sim):
    for machine in sim.machines():
        await machine.node.register("web", 80)
    await trio.sleep(2)


async def time_while(is_wrong, machines, name, duration_s):
    """Return for how long the DNS reply of any machine is wrong."""
    wrong_s = 0
    for _ in range(round(duration_s / STEP_S)):
        await trio.sleep(STEP_S)
        wrong_s += STEP_S * any([is_wrong(await machine.dig(name)) for machine in machines])
    return wrong_s


def test_detection_times_agree_with_the_member_lists():
    async def script(sim):
        def counts():
            return [len(machine.node.members("failed")) for machine in sim.machines("a")]

        await sim.power_off("b")
        first_s = await sim.wait_until(lambda: max(counts()) > 0)
        return first_s, first_s + await sim.wait_until(lambda: min(counts()) == 2)

    result = simulate(script, {"a": 4, "b": 2}, host_timeout=10)
    (fault,) = result.faults
    assert (fault.first_noticed, fault.last_noticed) == pytest.approx(result.value, abs=STEP_S)
    assert fault.first_noticed > 10
    assert (fault.declared_failed, fault.false_verdicts) == (2, 0)
    assert fault.traffic == result.traffic > 0


def test_stale_time_agrees_with_dns():
    async def script(sim):
        await offer_web(sim)
        await sim.power_off("b")
        return await time_while(lambda reply: len(reply.records) != 3, sim.machines("a"), "web.service.consul", 20)

    result = simulate(script, {"a": 3, "b": 1})
    assert result.value > 4
    assert result.faults[0].stale_lookups == pytest.approx(result.value, abs=2 * STEP_S)
    assert result.faults[0].failed_lookups == 0


def test_failed_time_agrees_with_dns():
    async def script(sim):
        await sim["b1"].node.register("db", 5432)
        await trio.sleep(2)
        await sim.power_off("b")
        return await time_while(lambda reply: reply.rcode == "SERVFAIL", sim.machines("a"), "db.service.consul", 80)

    result = simulate(script, {"a": 2, "b": 3})
    assert result.value > 30
    assert result.faults[0].failed_lookups == pytest.approx(result.value, abs=2 * STEP_S)


def test_overlapping_faults_get_their_own_effects():
    async def script(sim):
        await offer_web(sim)
        await sim.power_off("n1")
        await trio.sleep(1)
        await sim.crash("n2")
        await trio.sleep(40)

    silent, refused = simulate(script, 6, host_timeout=20, restart_grace=2).faults
    assert 20 < silent.first_noticed <= silent.last_noticed
    assert 2 <= refused.first_noticed <= refused.last_noticed < 5
    for fault in (silent, refused):
        assert fault.declared_failed == 1
        assert fault.stale_lookups == pytest.approx(fault.last_noticed, abs=STEP_S)


def test_failed_lookups_count_toward_the_fault_that_cut_the_node_off():
    async def script(sim):
        await sim["a1"].node.register("db", 5432)
        await trio.sleep(2)
        await sim.split("b")
        await trio.sleep(2)
        await sim.crash("a2")
        await sim.link("a1", "a3", latency="2ms")
        return await time_while(lambda reply: reply.rcode == "SERVFAIL", sim.machines("b"), "db.service.consul", 50)

    result = simulate(script, {"a": 4, "b": 2})
    assert result.value > 10
    assert [fault.failed_lookups for fault in result.faults] == pytest.approx([result.value, 0, 0], abs=2 * STEP_S)


def test_failed_lookups_count_toward_packet_loss_rather_than_an_earlier_fault():
    async def script(sim):
        await sim["a1"].node.register("db", 5432)
        await sim.crash("a2")
        await trio.sleep(10)
        await sim.link("a", "b", loss=0.999)
        await trio.sleep(50)

    crash, loss = simulate(script, {"a": 4, "b": 2}).faults
    assert loss.failed_lookups > crash.failed_lookups == 0


def test_later_registrations_do_not_count_as_stale_time_of_a_fault():
    async def script(sim):
        await offer_web(sim)
        await sim.crash("n1")
        await trio.sleep(10)
        for number in range(20):
            await sim["n2"].node.register(f"more{number}", 80)
            await trio.sleep(1)

    (fault,) = simulate(script, 4, latency="80ms").faults
    assert fault.stale_lookups == pytest.approx(fault.last_noticed, abs=STEP_S)


def test_brief_outage_and_bypassed_cut_are_not_noticed():
    async def script(sim):
        await offer_web(sim)
        await sim.split("n1")
        await trio.sleep(1)
        await sim.heal()
        await sim.cut("n2", "n3")
        await trio.sleep(30)

    faults = simulate(script, 5).faults
    assert {(fault.first_noticed, fault.last_noticed, fault.declared_failed) for fault in faults} == {(None, None, 0)}
    assert [fault.stale_lookups for fault in faults] == pytest.approx([1, 0, 0], abs=STEP_S)


def test_verdicts_under_heavy_loss_are_false():
    async def script(sim):
        await offer_web(sim)
        await sim.link("a", "b", loss=0.999)
        await trio.sleep(30)
        return sum(len(machine.node.members("failed")) for machine in sim.machines())

    result = simulate(script, {"a": 3, "b": 3})
    assert result.false_verdicts == result.faults[0].false_verdicts >= result.value > 0
    assert result.faults[0].stale_lookups > 10


def test_table_and_page_show_each_fault(tmp_path):
    async def script(sim):
        await sim.cut("n1", "n", one_way=True)
        await trio.sleep(20)

    result = simulate(script, 4)
    first = f"{result.faults[0].first_noticed:.1f} s"
    assert first in str(result).splitlines()[3]
    result.save_html(tmp_path / "page.html")
    page = (tmp_path / "page.html").read_text()
    assert all(text in page for text in ("cut n1 -&gt; n", first, "reaches 1 of 4 machines"))


def test_run_without_faults_prints_and_saves(tmp_path):
    result = simulate(lambda _: trio.sleep(0))
    result.save_html(tmp_path / "page.html")
    assert str(result) in (tmp_path / "page.html").read_text()


WEB = """
[[service]]
name = "web"
port = 80
check = { http = "http://127.0.0.1/", interval = "30s" }
"""


def test_lookups_without_a_service_are_marked_as_unmeasured(tmp_path):
    async def script(sim):
        await sim.power_off("b")
        await trio.sleep(20)

    (tmp_path / "shoal.toml").write_text(WEB)
    result = simulate(script, {"a": 3, "b": 1}, config=tmp_path / "shoal.toml")
    assert "n/a" in str(result)
    assert "run_services" in str(result)
    (fault,) = result.faults
    assert fault.unmeasured == ("stale_lookups", "failed_lookups", "empty_lookups")
    with pytest.warns(RuntimeWarning, match="not measured"):
        assert fault.stale_lookups == 0
    assert type(asdict(fault)["stale_lookups"]) is float


def test_services_of_the_file_run_after_restarts_and_on_new_machines(tmp_path):
    async def script(sim):
        await sim.run_services()
        await sim.power_off("b")
        await trio.sleep(20)
        await sim.start("b")
        await sim.add(zone="a")
        await trio.sleep(10)
        return await sim["a1"].dig("web.service.consul")

    (tmp_path / "shoal.toml").write_text(WEB)
    result = simulate(script, {"a": 3, "b": 1}, config=tmp_path / "shoal.toml")
    assert len(result.value.records) == 5
    assert result.faults[0].stale_lookups > 4
    assert not any(fault.unmeasured or fault.ongoing for fault in result.faults)


@pytest.mark.parametrize("wait_s", [0, 20])
def test_effect_that_outlasts_the_script_is_marked(wait_s):
    async def script(sim):
        await offer_web(sim)
        await sim.power_off("n1")
        await trio.sleep(wait_s)

    result = simulate(script, 4, profile="wan")
    (fault,) = result.faults
    with pytest.warns(RuntimeWarning, match="script ended"):
        assert fault.stale_lookups < 30
    assert {"stale_lookups", "empty_lookups", "last_noticed"} <= set(fault.ongoing)
    assert f"{fault.stale_lookups:.1f}+ s" in str(result)


@pytest.mark.parametrize("failover", [["dc2"], ["dc1"]])
def test_time_without_an_instance_agrees_with_dns(failover):
    async def script(sim):
        for name in ("a1", "b1"):
            await sim[name].node.register("db", 5432)
        await trio.sleep(2)
        times = []
        for step, duration_s in ((lambda: sim.power_off("a1"), 20), (lambda: sim.split("b"), 90)):
            await step()
            times.append(Counter())
            for _ in range(round(duration_s / STEP_S)):
                await trio.sleep(STEP_S)
                running = [machine for machine in sim.machines() if machine.is_running]
                for rcode in {(await machine.dig("db.query.consul")).rcode for machine in running}:
                    times[-1][rcode] += STEP_S
        return times

    settings = {"a": {"failover_datacenters": failover}, "b": {"datacenter": "dc2"}}
    result = simulate(script, {"a": 4, "b": 2}, zone_settings=settings)
    for fault, seconds in zip(result.faults, result.value, strict=True):
        assert fault.failed_lookups == pytest.approx(seconds["SERVFAIL"], abs=2 * STEP_S)
        assert float(fault.empty_lookups) == pytest.approx(seconds["NXDOMAIN"], abs=2 * STEP_S)
    assert "empty_lookups" in result.faults[1].ongoing
    assert result.outages["db"] > 80


def test_outages_without_a_fault_are_reported():
    async def script(sim):
        await sim["n1"].node.register("db", 5432)
        await sim["n1"].node.register("never", 80, check={"ttl": "5s"})
        await trio.sleep(2)
        await sim["n1"].node.set_maintenance(True)
        await trio.sleep(7)

    result = simulate(script, latency="100ms")
    with pytest.warns(RuntimeWarning, match="script ended"):
        assert 7 - STEP_S < result.outages["db"] < 7 + STEP_S
    assert "never were not measured" in str(result)


def test_page_draws_the_truth_and_what_clients_were_told(tmp_path):
    async def script(sim):
        await offer_web(sim)
        await sim.power_off("n1")
        await trio.sleep(18)

    result = simulate(script)
    result.save_html(tmp_path / "page.html")
    page = (tmp_path / "page.html").read_text()
    lanes = {
        lane.partition('"')[0]: re.findall(r'is-(\w+)".*?: ([\d.]+) s to ([\d.]+) s', lane)
        for lane in page.split('data-lane="')[1:]
    }
    assert lanes["n2"] == [("good", "0.0", "20.0")]
    for name, style in (("n1", "dead"), ("web", "partial")):
        _, (truth, *times), (told, *told_times) = lanes[name]
        assert (truth, told) == (style, "wrong")
        assert list(map(float, times)) == pytest.approx([2, 20], abs=2 * STEP_S)
        assert list(map(float, told_times)) == pytest.approx([2, 2 + result.faults[0].last_noticed], abs=2 * STEP_S)
    assert page.count("<table") == 1


def test_log_lines_name_their_machine_and_the_simulated_time(caplog):
    async def program(_):
        logging.getLogger("app").warning("at %d%%", 100)

    async def script(sim):
        await trio.sleep(2)
        await sim["n1"].node.register("web", 80)
        sim.run(program, "n2")
        await sim.crash("n3")
        await trio.sleep(10)

    caplog.set_level(logging.INFO, "shoal")
    result = simulate(script)
    logging.getLogger("app").warning("outside")
    assert "[2.000 s n1] service-registered" in caplog.text
    assert {"[2.000 s n2] at 100%", "outside"} <= set(caplog.messages)
    assert re.search(rf"\[{2 + result.faults[0].first_noticed:.3f} s n[12]\] member-failed name=n3", caplog.text)


def test_newcomers_do_not_shift_an_outage_to_later_steps():
    async def script(sim):
        await sim["n1"].node.register("db", 5432)
        await offer_web(sim)
        for step in (lambda: sim.crash("n1"), sim.add, lambda: sim.restart("n2")):
            await step()
            await trio.sleep(10)

    result = simulate(script, 4, latency="40ms")
    assert [fault.empty_lookups > 0 for fault in result.faults] == [True, False, False, False]
    assert result.outages["web"] == 0


def test_fields_that_were_added_later_are_optional():
    """Programs construct these values with the fields that they knew."""
    fault = Fault(1.0, "crash n1", 2.0, 3.0, 1, 0, 3.0, 0.0, None)
    assert (fault.empty_lookups, fault.unmeasured, fault.ongoing) == (0.0, (), ())
    recording = simulate(lambda _: trio.sleep(1), 1)._recording
    known = {"seed": 1, "value": None, "faults": (fault,), "false_verdicts": 0, "traffic": 0.0}
    results = [
        Result(**known),
        Result(**known, _recording=recording),
        Result(*known.values(), recording),
        Result(*known.values(), {}, (), recording),
    ]
    for result in results:
        assert (result.outages, result.notes) == ({}, ())
        assert "crash n1" in str(result)
    assert results[1] == results[2] == results[3]
