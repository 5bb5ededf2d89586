"""Unpacks the stored data of releases."""

import json
import tarfile

from shoal.simulations.processes.agent_process import run_shoal
from tests.compatibility.recordings import RELEASED


def unpack(release, source, agent, directory):
    """Give the agent a release's data, with files that only their owner can read. Return `expected.json`."""
    (directory / "n1").mkdir(0o700)
    with tarfile.open(RELEASED / f"{release}.tar.xz") as archive:
        for entry in filter(tarfile.TarInfo.isfile, archive):
            (directory / entry.name).parent.mkdir(0o700, exist_ok=True)
            (directory / entry.name).write_bytes(archive.extractfile(entry).read())
            (directory / entry.name).chmod(0o600)
    if source == "backup":
        restored = run_shoal("restore", str(directory / "n1.backup"), "--data-dir", str(agent.data_dir))
        assert restored.returncode == 0, restored.stderr
        assert "admin.token" in restored.stdout
    else:
        (directory / "n1").rename(agent.data_dir)
    return json.loads((directory / "expected.json").read_text())


def without_new_fields(now, before, depth=0):
    """Drop fields that later versions added to responses. Additional services, tokens and so on are kept."""
    if not (isinstance(now, dict) and isinstance(before, dict)):
        return now
    is_collection = depth == 1 and all(isinstance(one, dict) for one in before.values())
    kept = now if is_collection else now.keys() & before.keys()
    return {key: without_new_fields(now[key], before.get(key), depth + 1) for key in kept}
