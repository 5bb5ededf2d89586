"""The warning about programs in systemd's sandbox. tests/deploy/test_host_life.py has the real sandbox."""

import json
import os
from dataclasses import replace

import pytest
import trio

from shoal.agent import run, sandbox
from shoal.node.config.load import load
from shoal.protocol.catalog.definition import CheckDefinition
from tests.support.polling import until

pytestmark = pytest.mark.slow

PLAIN = b"""\
21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
22 21 0:20 / /proc rw shared:2 - proc proc rw,hidepid=invisible
23 21 0:21 / /tmp rw shared:3 - tmpfs tmpfs rw
24 21 8:2 / /home rw shared:4 - ext4 /dev/sda2 rw
25 21 8:3 / /media/caf\xe9\\040disk rw shared:5 - vfat /dev/sda3 rw
26 21 0:22 /systemd/inaccessible/dir /run/credentials ro - tmpfs tmpfs rw
"""
PRIVATE_TMP = b"31 21 8:1 /var/tmp/systemd-private-5f1c-shoal.service-Ab12Cd/tmp /var/tmp rw - ext4 /dev/sda1 rw\n"
HIDDEN_HOME = b"32 24 0:22 /systemd/inaccessible/dir /home ro - tmpfs tmpfs rw\n"
SANDBOX = PLAIN + PRIVATE_TMP + HIDDEN_HOME

SCRIPT_CHECK = '[[check]]\nname = "disk"\nargs = ["true"]\ninterval = "1h"\n'
HANDLER = '[[handler]]\nevents = ["user"]\nscript = "true"\n'
PROGRAMS = [SCRIPT_CHECK, HANDLER, 'event_handlers = ["user=true"]', 'join = ["exec:true"]']
NO_PROGRAMS = """
event_handlers = ["user:never=http://{address}/"]
join = ["file:/nonexistent/exec:seeds"]
[[check]]
name = "beat"
ttl = "1h"
"""
REGISTERED = CheckDefinition("load", "load", args=("true",), interval_s=3600.0)


class Agent:
    """An agent in this process, which believes that it is a service with the mounts in `self.mounts`."""

    def __init__(self, directory, nursery, monkeypatch, capsys):
        self.mounts, self.file = directory / "mountinfo", directory / "shoal.toml"
        self.mounts.write_bytes(SANDBOX)
        self._directory, self._nursery, self._capsys = directory, nursery, capsys
        self._running = None
        monkeypatch.setattr(sandbox, "MOUNTS", self.mounts)
        monkeypatch.setenv("SYSTEMD_EXEC_PID", str(os.getpid()))
        monkeypatch.delenv("WATCHDOG_PID", raising=False)
        announce = run._Agent._announce

        def record(running, urls):
            announce(running, urls)
            self._running = running

        monkeypatch.setattr(run._Agent, "_announce", record)

    def _load(self):
        flags = {"config": self.file, "data_dir": self._directory / "data", "bind": "127.0.0.1:0", "http": "off"}
        return load({**flags, "name": "n1", "log_json": True, "enable_script_checks": True}, {}).config

    async def start(self, text=""):
        self.file.write_text(text)
        self._running, self._stopped = None, trio.Event()

        async def run_until_stopped():
            assert await run.run_agent(self._load(), self._load) == 0
            self._stopped.set()

        self._nursery.start_soon(run_until_stopped)
        await until(lambda: self._running)

    async def reload(self, text):
        self.file.write_text(text)
        await self._running._reloader.reload()

    async def register(self, definition):
        await self._running._node.services.register_check(definition)

    async def stop(self):
        """Return the warnings that name the drop-in."""
        self._running._node.ending.set()
        await self._stopped.wait()
        run.log_queue.flush(5.0)
        lines = "".join(self._capsys.readouterr()).splitlines()
        assert any('"listening"' in line for line in lines)
        entries = [json.loads(line) for line in lines if "programs.conf" in line]
        return [entry["message"] for entry in entries if entry["level"] == "warning"]


@pytest.fixture
async def agent(tmp_path, nursery, monkeypatch, capsys):
    return Agent(tmp_path, nursery, monkeypatch, capsys)


@pytest.mark.parametrize("text", PROGRAMS, ids=["check", "handler table", "handler setting", "seed"])
async def test_each_kind_of_program_causes_a_warning_at_startup(agent, text):
    await agent.start(text)
    assert len(await agent.stop()) == 1


@pytest.mark.parametrize("text", [SCRIPT_CHECK, HANDLER], ids=["check", "handler"])
async def test_reload_that_adds_the_first_program_warns_once(agent, text):
    await agent.start()
    await agent.reload(text)
    await agent.reload(text + SCRIPT_CHECK.replace("disk", "other"))
    (warning,) = await agent.stop()
    assert "other" not in warning


async def test_registered_check_warns_once_and_again_after_a_restart(agent):
    await agent.start()
    await agent.register(REGISTERED)
    await agent.register(replace(REGISTERED, id="other"))
    (warning,) = await agent.stop()
    assert "load" in warning
    await agent.start()
    assert len(await agent.stop()) == 1


async def test_no_warning_without_programs(agent, closed_address, monkeypatch, tmp_path):
    """Docker runs the program of a Docker check, and a new seed waits for a restart."""
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/no-docker")
    await agent.start(NO_PROGRAMS.format(address=closed_address))
    await agent.register(replace(REGISTERED, docker_container="c"))
    await agent.reload('join = ["exec:true"]')
    assert await agent.stop() == []


@pytest.mark.parametrize(
    ("mounts", "variable", "is_own_pid", "warning_count"),
    [
        pytest.param(PLAIN, "SYSTEMD_EXEC_PID", True, 0, id="drop-in"),
        pytest.param(None, "SYSTEMD_EXEC_PID", True, 0, id="no /proc"),
        pytest.param(SANDBOX, "UNRELATED", True, 0, id="no systemd"),
        pytest.param(SANDBOX, "SYSTEMD_EXEC_PID", False, 0, id="inherited variable"),
        pytest.param(SANDBOX, "WATCHDOG_PID", True, 1, id="systemd 247"),
        pytest.param(PLAIN + PRIVATE_TMP, "SYSTEMD_EXEC_PID", True, 1, id="only PrivateTmp"),
        pytest.param(PLAIN + HIDDEN_HOME, "SYSTEMD_EXEC_PID", True, 1, id="only ProtectHome"),
    ],
)
async def test_only_a_sandboxed_service_warns(agent, monkeypatch, mounts, variable, is_own_pid, warning_count):
    monkeypatch.delenv("SYSTEMD_EXEC_PID")
    monkeypatch.setenv(variable, str(os.getpid() if is_own_pid else os.getppid()))
    agent.mounts.unlink()
    if mounts is not None:
        agent.mounts.write_bytes(mounts)
    await agent.start(SCRIPT_CHECK + HANDLER)
    assert len(await agent.stop()) == warning_count
