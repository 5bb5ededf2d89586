"""This checkout and the previous release read each other's data directories."""

import signal
import sqlite3
from contextlib import ExitStack, closing

import pytest

from shoal.node.storage.backup import restore_backup
from shoal.node.storage.preview import preview_store
from shoal.node.storage.snapshot import load_snapshot
from shoal.simulations.processes.agent_process import COMMAND, run_shoal
from tests.compatibility.shared_directory import running
from tests.support.disks import small_disk
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

VERSIONS = ["current", pytest.param("released", marks=pytest.mark.long)]


@pytest.fixture
def command_of(request):
    return lambda version: COMMAND if version == "current" else request.getfixturevalue("released")


def set_rack(agent, rack):
    assert agent.shoal("tags", "--set", f"rack={rack}").returncode == 0


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize(
    ("kind", "fault"), [("ext4", "full"), ("btrfs", "full"), ("ext4", "read-only"), ("ext4", "frozen")]
)
def test_backup_and_dry_run_beside_an_agent_on_a_sick_disk(tmp_path, command_of, version, kind, fault):
    with ExitStack() as stack:
        disk = stack.enter_context(small_disk(tmp_path, kind))
        agent = stack.enter_context(running(tmp_path, command_of(version)))
        set_rack(agent, 7)
        stack.callback(disk.thaw)
        {"full": disk.fill, "read-only": disk.remount_read_only, "frozen": disk.freeze}[fault]()
        backup = run_shoal("backup", str(tmp_path / "file"), "--data-dir", str(agent.data_dir))
        check = run_shoal("config", "check", "--data-dir", str(agent.data_dir), "--bind", "127.0.0.1:0")
    assert backup.returncode == 0, backup.stderr
    is_rejected = fault == "read-only" and "is not writable" in check.stderr  # no agent could start there
    assert check.returncode == 0 or is_rejected, check.stderr
    restore_backup(tmp_path / "file", tmp_path / "restored")
    with preview_store(tmp_path / "restored") as store:
        assert dict(store.load_own().tag_changes) == {"rack": "7"}


def test_agent_keeps_other_programs_out_after_it_was_read(tmp_path):
    """A second SQLite would delete the WAL when it closes."""
    with running(tmp_path, COMMAND) as agent:
        for command in (("reload",), ("status",), ("history",)):
            agent.shoal(*command)
        assert run_shoal("backup", str(tmp_path / "file"), "--data-dir", str(agent.data_dir)).returncode == 0
        with (
            closing(sqlite3.connect(agent.data_dir / "state.db", timeout=0)) as other,
            pytest.raises(sqlite3.OperationalError, match="locked"),
        ):
            other.execute("PRAGMA user_version")


@pytest.mark.long
@pytest.mark.parametrize("is_killed", [False, True])
def test_versions_take_turns(tmp_path, command_of, closed_address, is_killed):
    """Each finds the tags and the undelivered events of the other."""
    config = tmp_path / "shoal.toml"
    config.write_text(f'[[handler]]\nname = "deploys"\nevents = ["user"]\nurl = "http://{closed_address}/"\n')
    for turn, version in enumerate(["current", "released", "current", "released", "current"]):
        with running(tmp_path, command_of(version), "--config", str(config)) as agent:
            assert agent.rows()["n1"]["tags"] == ({"rack": str(turn - 1)} if turn else {})
            set_rack(agent, turn)
            assert agent.shoal("event", f"deploy{turn}").returncode == 0
            wait_until("every event is queued", lambda count=turn + 1: queue_length(agent) == count)
            if not is_killed:
                agent.send_signal(signal.SIGTERM)
                assert agent.wait_end() == 0


def queue_length(agent):
    (path,) = agent.data_dir.glob("webhooks/*.db")
    with closing(load_snapshot(path)) as queue:
        return queue.execute("SELECT count(*) FROM entries").fetchone()[0]
