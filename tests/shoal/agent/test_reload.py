"""Reloading the configuration: what is applied, logged and rejected."""

import logging
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import pytest

from shoal.api.facade import Facade
from shoal.node.config.config import Config
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest
from tests.node.token_fixture import refuse_commit
from tests.shoal.agent.reload_harness import reloading

WEB = """
[[service]]
name = "web"
port = 80
[[service.checks]]
id = "up"
ttl = "1h"
"""
MEM = """
[[check]]
name = "mem"
ttl = "1h"
"""


@pytest.mark.slow
async def test_reload_logs_a_line_for_each_change(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Settings that require a restart are logged without their values."""
    caplog.set_level(logging.INFO, "shoal")
    async with reloading(tmp_path, '[tags]\nrole = "web"\nrack = "a"\n' + WEB) as me:
        text = (
            'log_level = "warning"\nkey_file = "secret"\nregion = "eu"\n[tags]\nrole = "api"\nrack = "a"\nnew = "1"\n'
        )
        changes = await me.write(text + MEM + WEB.replace("80", "81").replace("web", "web"))
        assert changes == (
            "tags.new: none -> 1", "tags.role: web -> api", "log_level: info -> warning", "service web: changed",
            "check mem: added",
        )  # fmt: skip
        assert await me.write(text) == ("service web: removed", "check mem: removed")
        assert await me.write(text) == ()
        assert me.node.tags() == {"role": "api", "rack": "a", "new": "1"}
    logged = [record.getMessage() for record in caplog.records]
    assert set(changes) <= set(logged)
    assert "restart the agent to apply: key_file, region" in logged
    assert "secret" not in caplog.text


async def test_agent_self_reflects_a_reload(tmp_path: Path) -> None:
    async with reloading(tmp_path, 'datacenter = "d1"') as me:
        view = Facade(me.node)
        first = view.config
        assert (first.files, first.datacenter, first.log_level) == ((me.file,), "d1", "info")
        await me.write('datacenter = "d2"\nlog_level = "warning"')
        assert view.config == replace(first, log_level="warning")


async def test_reload_keeps_services_registered_over_http(tmp_path: Path) -> None:
    """If a file defines the same service, the file takes ownership."""
    async with reloading(tmp_path, WEB) as me:
        services = me.node.services
        await services.register_service(Service("db", "db"), [CheckDefinition("db-up", ttl_s=60.0)])
        await services.register_service(Service("api", "api", port=1))
        assert await me.write('[[service]]\nname = "api"\n') == ("service web: removed", "service api: changed")
        assert list(services.services()) == ["db", "api"]
        assert list(services.checks()) == ["db-up"]
        await services.register_service(Service("api", "api", port=2))
        assert await me.write("") == ()
        assert services.services()["api"].port == 2


async def test_reload_replaces_runtime_tags_that_the_configuration_changes(tmp_path: Path) -> None:
    async with reloading(tmp_path, '[tags]\nrole = "web"\n') as me:
        await me.node.set_tags({"role": "db", "own": "1"})
        assert await me.write('[tags]\nrole = "api"\n') == ("tags.role: web -> api",)
        assert me.node.tags() == {"role": "api", "own": "1"}
        await me.node.set_tags({}, ["role"])
    async with reloading(tmp_path, '[tags]\nrole = "api"\n') as me:
        assert me.node.tags() == {"own": "1"}


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("bnid = 1", "unknown setting 'bnid'; did you mean 'bind'"),
        ('[tags]\nrole = "db"\n[[service]]\nname = "x"\nport = 70000', 'service "x": Invalid service port 70000'),
        (
            'enable_script_checks = true\n[[check]]\nname = "df"\nargs = ["df"]\ninterval = "9s"',
            "require a restart with enable_local_script_checks",
        ),
        ('license = "/nowhere"', "switching from the open license"),
        ("[tags]\n" + "".join(f'k{number} = "{"v" * 200}"\n' for number in range(30)), "tags"),
    ],
)
async def test_rejected_reload_changes_nothing(text: str, sentence: str, tmp_path: Path) -> None:
    async with reloading(tmp_path, '[tags]\nrole = "web"\n' + WEB) as me:
        before = me.node.config, me.node.services.services()
        with pytest.raises(InvalidRequest, match="the configuration is unchanged") as refused:
            await me.write(text + ("" if text.startswith("[") else "\n" + MEM))
        assert sentence in str(refused.value)
        assert (me.node.config, me.node.services.services()) == before
        assert me.node.tags() == {"role": "web"}
        assert not me.node.is_reloaded


async def test_reload_with_an_unusable_certificate_changes_nothing(tmp_path: Path) -> None:

    def refuse(_: Config) -> NoReturn:
        raise InvalidRequest("TLS cannot use it")

    async with reloading(tmp_path, WEB) as me:
        me.reloader.prepare_tls = refuse
        with pytest.raises(InvalidRequest, match="TLS cannot use it"):
            await me.write('[tags]\nrole = "db"\n')
        assert (me.node.tags(), list(me.node.services.services())) == ({}, ["web"])


async def test_reload_on_a_full_disk_takes_effect_as_a_whole(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with reloading(tmp_path, WEB) as me:
        with monkeypatch.context() as patched:
            patched.setattr(type(me.node._state.store), "_commit", refuse_commit)
            await me.write('[tags]\nrole = "db"\n')
        assert (me.node.tags(), list(me.node.services.services())) == ({"role": "db"}, [])


@pytest.mark.slow
async def test_reload_over_http_reports_changes_and_pending_restarts(tmp_path: Path) -> None:
    async with reloading(tmp_path, WEB) as me:
        me.file.write_text('region = "eu"')
        report = await Facade(me.node, me.reloader.reload).reload()
        assert (report.changes, report.restart) == (("service web: removed",), ("region",))
        with pytest.raises(InvalidRequest, match="without a reloadable configuration"):
            await Facade(me.node).reload()


@pytest.mark.slow
async def test_reload_keeps_the_status_of_unchanged_checks(tmp_path: Path) -> None:
    async with reloading(tmp_path, WEB) as me:
        services = me.node.services
        await services.update_ttl("up", CheckStatus.PASSING, "fine")
        before = services.check("up")
        assert await me.write(WEB.replace("80", "81")) == ("service web: changed",)
        assert services.check("up") == before
        assert before is not None
        assert before.output == "fine"


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("web.hcl", '# café\nservice { name = "web" }'.encode("cp1252")),
        ("web.hcl", b'service "web" { port = }'),
        ("web.hcl", b"\xff" * 100),
        ("web.hcl", b"#" * 2_000_000),
        ("web.hcl", None),
        ("new.hcl", None),
        ("new.json", None),
        ("new.hcl", b'service "db" { port = 5432 }'),
        ("new.hcl", b'# db\rcheck "db" {\r'),
    ],
    ids=range(9),
)
async def test_file_that_fails_to_load_fails_the_reload(tmp_path, name, content):
    """None stands for a file that cannot be opened. One that was already skipped at startup is tolerated."""
    (directory := tmp_path / "conf.d").mkdir()
    (directory / "web.hcl").write_text('service { name = "web" }')
    (directory / "consul.hcl").symlink_to("missing")
    async with reloading(tmp_path, "") as me:
        assert await me.write("") == ()
        (file := directory / name).unlink(missing_ok=True)
        file.symlink_to("gone") if content is None else file.write_bytes(content)
        with pytest.raises(InvalidRequest, match=name):
            await me.write('tags.role = "new"')
        assert (list(me.node.services.services()), me.node.tags()) == (["web"], {})
        file.unlink()
        assert ("service web: removed" in await me.write("")) == (name == "web.hcl")


async def test_reload_tolerates_new_files_of_other_programs(tmp_path):
    (directory := tmp_path / "conf.d").mkdir()
    async with reloading(tmp_path, "") as me:
        (directory / "policy.hcl").write_text('service "web" { policy = "write" }')
        (directory / "job.hcl").write_text('job "a" {\n  type = var.type\n  service "a" {}\n}')
        assert await me.write("") == ()


async def test_reload_names_configured_tags_that_are_overridden(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """They are not changes, so configuration management sees none in its second run."""
    async with reloading(tmp_path, 'tags = {role = "web", rack = "a", same = "1", plain = "1"}') as me:
        await me.node.set_tags({"role": "db", "same": "1", "own": "1"}, ["rack"])
        report = await me.reloader.reload()
        assert (report.changes, report.restart) == ((), ())
        assert report.overridden_tags == {"rack": "a", "role": "web"}
        assert "override the configuration: rack, role" in caplog.text
        me.file.write_text('tags = {role = "api", rack = "b"}')
        assert (await me.reloader.reload()).overridden_tags == {}
