"""Reading the configuration again while the node runs: what is applied, what is logged, and refusals."""

import logging
from dataclasses import replace
from pathlib import Path
from typing import Any, NoReturn

import pytest

from shoal.api.facade import Facade
from shoal.node.config.config import Config
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest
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


async def test_reload_logs_a_line_for_each_change(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Each setting, tag, service and check that changed is a line; what takes a restart is named without its value."""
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
    assert "changed, and in force only after a restart: key_file, region" in logged
    assert "secret" not in caplog.text


async def test_reload_is_shown(tmp_path: Path) -> None:
    """/v1/agent/self has the files and the settings that are in force, also after a reload."""
    async with reloading(tmp_path, 'datacenter = "d1"') as me:
        view = Facade(me.node)
        first = view.config
        assert (first.files, first.datacenter, first.log_level) == ((me.file,), "d1", "info")
        await me.write('datacenter = "d2"\nlog_level = "warning"')
        assert view.config == replace(first, log_level="warning")


async def test_reload_leaves_what_others_registered(tmp_path: Path) -> None:
    """A reload changes the services of files alone; one that was registered over HTTP and in a file is the file's."""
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


async def test_reload_of_tags_that_were_changed_while_the_node_ran(tmp_path: Path) -> None:
    """A tag that `shoal tags` set stays, and the line says so."""
    async with reloading(tmp_path, '[tags]\nrole = "web"\n') as me:
        await me.node.set_tags({"role": "db"})
        assert await me.write('[tags]\nrole = "api"\n') == (
            "tags.role: web -> api, but it stays db, as `shoal tags` has it",
        )


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("bnid = 1", "unknown setting 'bnid'; did you mean 'bind'"),
        ('[tags]\nrole = "db"\n[[service]]\nname = "x"\nport = 70000', 'service "x": Invalid service port 70000'),
        (
            'enable_script_checks = true\n[[check]]\nname = "df"\nargs = ["df"]\ninterval = "9s"',
            "take a restart with enable_script_checks",
        ),
        ('license = "/nowhere"', "a node that runs under the open license"),
        ("[tags]\n" + "".join(f'k{number} = "{"v" * 200}"\n' for number in range(30)), "tags"),
    ],
)
async def test_reload_that_is_refused_changes_nothing(text: str, sentence: str, tmp_path: Path) -> None:
    """Whatever is wrong, tags, services and the configuration stay, and the reason is raised."""
    async with reloading(tmp_path, '[tags]\nrole = "web"\n' + WEB) as me:
        before = me.node.config, me.node.services.services()
        with pytest.raises(InvalidRequest, match="the configuration stays as it was") as refused:
            await me.write(text + ("" if text.startswith("[") else "\n" + MEM))
        assert sentence in str(refused.value)
        assert (me.node.config, me.node.services.services()) == before
        assert me.node.tags() == {"role": "web"}
        assert not me.node.is_reloaded


async def test_reload_with_an_unusable_certificate_changes_nothing(tmp_path: Path) -> None:
    """A certificate that cannot be used keeps everything else as it was, too."""

    def refuse(_: Config) -> NoReturn:
        raise InvalidRequest("TLS cannot use it")

    async with reloading(tmp_path, WEB) as me:
        me.reloader.prepare_tls = refuse
        with pytest.raises(InvalidRequest, match="TLS cannot use it"):
            await me.write('[tags]\nrole = "db"\n')
        assert (me.node.tags(), list(me.node.services.services())) == ({}, ["web"])


async def test_reload_on_a_full_disk_changes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the disk does not take the services, tags and log level stay as well."""

    def commit(store: object, batch: Any) -> None:
        batch.failure, batch.done = "the disk is full", True

    async with reloading(tmp_path, WEB) as me:
        with monkeypatch.context() as patched:
            patched.setattr(type(me.node._state.store), "_commit", commit)
            with pytest.raises(InvalidRequest, match="the disk is full"):
                await me.write('log_level = "error"\n[tags]\nrole = "db"\n')
        assert (me.node.tags(), list(me.node.services.services())) == ({}, ["web"])
        assert me.node.config.log_level == "info"


async def test_reload_by_http_reports_what_changed(tmp_path: Path) -> None:
    """The API's view of a node reports changes and settings that wait; a node that cannot read again refuses."""
    async with reloading(tmp_path, WEB) as me:
        me.file.write_text('region = "eu"')
        report = await Facade(me.node, me.reloader.reload).reload()
        assert (report.changes, report.restart) == (("service web: removed",), ("region",))
        with pytest.raises(InvalidRequest, match="without a configuration that it could read again"):
            await Facade(me.node).reload()


async def test_reload_keeps_the_status_of_checks(tmp_path: Path) -> None:
    """A check whose definition did not change keeps its status and its time, though its service changed."""
    async with reloading(tmp_path, WEB) as me:
        services = me.node.services
        await services.update_ttl("up", CheckStatus.PASSING, "fine")
        before = services.check("up")
        assert await me.write(WEB.replace("80", "81")) == ("service web: changed",)
        assert services.check("up") == before
        assert before is not None
        assert before.output == "fine"
