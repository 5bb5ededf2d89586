"""The figures of a result agree with what a script sees for itself."""

import pytest
import trio

from shoal.testing import simulate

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
    assert first in str(result).splitlines()[-1]
    result.save_html(tmp_path / "page.html")
    page = (tmp_path / "page.html").read_text()
    assert all(text in page for text in ("cut n1 -&gt; n", first, "at n2, member-failed n1"))


def test_run_without_faults_prints_and_saves(tmp_path):
    result = simulate(lambda _: trio.sleep(0))
    result.save_html(tmp_path / "page.html")
    assert str(result) in (tmp_path / "page.html").read_text()
