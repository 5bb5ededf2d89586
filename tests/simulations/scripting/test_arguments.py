"""What `simulate` accepts, and its errors."""

import sys

import pytest
import trio

import shoal
from shoal.node.config.load import load
from shoal.testing import simulate
from tests.support.programs import run


async def configs(sim):
    return {machine.name: machine.node.config for machine in sim.machines()}


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"host_timout": 10}, "did you mean 'host_timeout'"),
        ({"host_timeout": "soon"}, "host_timeout"),
        ({"data_dir": "here"}, "data_dir"),
        ({"dns_recursors": ["127.0.0.1"]}, "dns_recursors"),
        ({"machines": 0}, "positive integer"),
        ({"machines": 251}, "250"),
        ({"machines": {}}, "250"),
        ({"machines": ["a", "b"]}, "positive integer"),
        ({"machines": {"Zone A": 1}}, "zone"),
        ({"machines": {"a": 1, "a1": 1}}, "ambiguous"),
        ({"latency": "far"}, "latency"),
        ({"latency": -1}, "latency"),
        ({"latency": 40}, "40ms"),
        ({"latency": "1ms", "jitter": "2ms"}, "jitter"),
        ({"loss": 2}, "0.02"),
        ({"seed": "1"}, "seed"),
        ({"config": "no-such.toml"}, "no-such.toml"),
        ({"config": {"host_timeout": 10}}, "path"),
        ({"zone_settings": ["n"]}, "zone_settings"),
        ({"zone_settings": {"x": {}}}, "unknown zone"),
        ({"zone_settings": {"n": "dc2"}}, "zone_settings"),
    ],
)
def test_bad_argument_is_named(arguments, message):
    with pytest.raises(shoal.InvalidRequest, match=message):
        simulate(configs, **arguments)


def test_script_must_be_async():
    def script(sim): ...

    with pytest.raises(shoal.InvalidRequest, match="async function"):
        simulate(script)


async def test_it_cannot_run_inside_trio():
    with pytest.raises(shoal.InvalidRequest, match="not async"):
        simulate(configs)


@pytest.mark.slow
def test_production_file_gives_its_settings_and_nothing_of_its_host(tmp_path):
    (tmp_path / "shoal.toml").write_text(f"""
        name = "db1"
        data_dir = "{tmp_path}/data"
        key_file = "{tmp_path}/missing.key"
        bind = "bond7"
        advertise = "bond7:7000"
        join = ["seed.invalid"]
        event_handlers = ["touch {tmp_path}/ran"]
        profile = "wan"
        host_timeout = "12s"
        restart_grace = "7s"
        [dns]
        node_ttl = "9s"
        [tags]
        role = "db"
        [[service]]
        name = "db"
        check = {{ args = ["true"], interval = "5s" }}
    """)

    async def script(sim):
        assert await sim["a1"].node.instances("db") == []
        return await configs(sim)

    zone_settings = {"dc2": {"datacenter": "dc2"}}
    with pytest.warns(UserWarning, match="enable_local_script_checks"):  # the agent may have it as a flag
        found = simulate(
            script, {"a": 1, "dc2": 1}, config=tmp_path / "shoal.toml", restart_grace=1, zone_settings=zone_settings
        ).value
    assert {name: config.datacenter for name, config in found.items()} == {"a1": "dc1", "dc2-1": "dc2"}
    for config in found.values():
        assert (config.profile, config.host_timeout, config.restart_grace) == ("wan", 12, 1)
        assert (config.tags, config.dns_node_ttl) == ({"role": "db"}, 9)
    assert [path.name for path in tmp_path.iterdir()] == ["shoal.toml"]


@pytest.mark.end_to_end
@pytest.mark.parametrize("flags", [[], ["--tls"]])
def test_file_from_shoal_init_is_accepted(tmp_path, flags):
    assert run(sys.executable, "-m", "shoal", "init", *flags, str(tmp_path)).returncode == 0

    async def script(sim):
        await sim["n1"].node.register("web", 80)
        await sim.wait_until(lambda: sim["n2"].node.instances("web"))

    simulate(script, 2, config=tmp_path / "shoal.toml")


def test_misspelled_setting_in_a_file_is_named(tmp_path):
    (tmp_path / "shoal.toml").write_text('host_timout = "10s"')
    with pytest.raises(shoal.InvalidRequest, match="did you mean 'host_timeout'"):
        simulate(configs, config=tmp_path / "shoal.toml")


@pytest.mark.slow
def test_misuse_in_a_script_is_explained_and_changes_nothing():
    async def script(sim):
        await sim.crash("n3")
        for mistake, message in [
            (lambda: sim.crash("n9"), "n1 to n3"),
            (lambda: sim.crash(["n1"]), "a target"),
            (sim.crash, "name the machines"),
            (lambda: sim.crash("n3"), "n3 is stopped"),
            (lambda: sim.start("n1"), "n1 is running"),
            (lambda: sim.split("n"), "one side"),
            (lambda: sim.link("n1", "n2"), "needs"),
            (lambda: sim.link("n1", "n2", loss=5), "loss"),
            (lambda: sim["n3"].dig("web.service.consul"), "n3 is stopped"),
            (lambda: sim.wait_until(False), "function"),
        ]:
            with pytest.raises(shoal.InvalidRequest, match=message):
                await mistake()
        for never in (lambda: False, trio.sleep_forever):
            with pytest.raises(TimeoutError, match="5 simulated seconds"):
                await sim.wait_until(never, "5s")

    assert [fault.description for fault in simulate(script).faults] == ["crash n3"]


@pytest.mark.parametrize(
    "table",
    ['[[service]]\nname = "web"', '[[check]]\nname = "disk"\nttl = "5s"', '[[handler]]\nscript = "true"', "[dns]"],
)
def test_setting_below_a_table_gets_the_error_of_the_agent(tmp_path, table):
    file = tmp_path / "shoal.toml"
    file.write_text(f'{table}\nhost_timeout = "30s"')
    with pytest.raises(shoal.ConfigError) as from_agent:
        load({"config": str(file)}, {})
    with pytest.raises(shoal.ConfigError) as from_simulation:
        simulate(configs, config=file)
    assert str(from_simulation.value) == str(from_agent.value)


@pytest.mark.slow
@pytest.mark.parametrize("above", ["[tags]", '[[service]]\nname = "web"\n[service.meta]', "failover_datacenters = []"])
def test_file_gets_the_warnings_of_the_agent(tmp_path, above):
    file = tmp_path / "shoal.toml"
    file.write_text(f'{above}\nhost_timeout = "30s"')
    (expected,) = load({"config": str(file)}, {}).config.definitions.warnings
    with pytest.warns(UserWarning, match="shoal.toml") as caught:
        result = simulate(configs, 1, config=file)
    assert [str(one.message) for one in caught] == [expected]
    assert expected in str(result)


def test_script_checks_from_the_file_are_simulated(tmp_path):
    (tmp_path / "shoal.toml").write_text("""
        enable_local_script_checks = true
        [[service]]
        name = "db"
        check = { args = ["false"], interval = "5s" }
    """)

    async def script(sim):
        await sim.run_services()
        await trio.sleep(10)
        return await sim["a1"].node.instances("db")

    assert len(simulate(script, {"a": 1}, config=tmp_path / "shoal.toml").value) == 1
