"""The simulated machines behave like real ones."""

import pytest
import trio

from shoal.simulations.operations import simulate, simulated


@pytest.mark.slow
@simulated(nodes=3)
async def test_every_front_end_responds(cluster):
    n1 = cluster["n1"]
    await trio.sleep(2)
    assert await n1.dig("svc-n3.service.consul") == ("NOERROR", ["10.0.0.3"])
    assert len((await n1.consul("/v1/health/service/web")).json()) == 3
    assert len((await n1.http("/v1/service/web")).json()) == 3
    assert n1.ring() == ["n1", "n2", "n3"]
    assert await n1.is_ready()
    assert (await n1.status())["verdict"] == "healthy"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ending", "status"), [("stop", "failed"), ("crash", "failed"), ("lose", "failed"), ("leave", "left")]
)
@simulated(nodes=3)
async def test_node_returns_with_its_identity_and_services(cluster, ending, status):
    n1, _, n3 = cluster.machines
    id = n3.node.local.id
    await getattr(n3, ending)()
    await cluster.until(lambda: n1.statuses()["n3"] == status)
    assert await n1.dig("svc-n3.service.consul") == ("NXDOMAIN", [])
    n3.renumber()
    await n3.start([n1])
    await trio.sleep(10)
    assert n3.node.local.id == id
    assert await n1.dig("svc-n3.service.consul") == ("NOERROR", ["10.0.0.4"])


@pytest.mark.slow
@simulated(nodes=2)
async def test_closed_port_refuses_and_lost_host_is_silent(cluster):
    n1, n2 = cluster.machines
    await n2.crash()
    assert "refused" in (await n1.node.dialer.try_seed(n2.address)).reason
    await n2.lose()
    assert "refused" not in (await n1.node.dialer.try_seed(n2.address)).reason


@pytest.mark.slow
@simulated(nodes=3)
async def test_paused_node_does_nothing_until_it_resumes(cluster):
    n1, _, n3 = cluster.machines
    await n3.pause()
    await cluster.until(lambda: n1.statuses()["n3"] == "failed")
    assert set(n3.statuses().values()) == {"alive"}
    n3.resume()
    await cluster.converge(10)


@pytest.mark.slow
@simulated(nodes=4)
async def test_split_heals(cluster):
    cluster.links.split("n1", "n2")
    await cluster.until(lambda: (cluster["n1"].ring(), cluster["n4"].ring()) == (["n1", "n2"], ["n3", "n4"]))
    cluster.links.heal("n1")
    await cluster.converge()


@pytest.mark.slow
@simulated(nodes=3)
async def test_blocked_udp_leaves_tcp_open(cluster):
    cluster.links.block("n3", "udp")
    await trio.sleep(30)
    assert [finding["kind"] for finding in (await cluster["n1"].status())["findings"]] == ["udp-blocked"]


@pytest.mark.slow
def test_same_seed_gives_the_same_journal():
    async def script(cluster):
        await trio.sleep(5)
        await cluster["n2"].reboot(down_s=20)
        await trio.sleep(5)
        return [await machine.journal() for machine in cluster.machines]

    assert simulate(script, 3, seed=1) == simulate(script, 3, seed=1) != simulate(script, 3, seed=2)
