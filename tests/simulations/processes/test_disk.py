"""The small disk that tests fill."""

import shutil
import threading

import pytest

from shoal.simulations.processes.disk import SmallDisk, why_not


@pytest.mark.end_to_end
def test_disk_stays_full_after_a_transaction_releases_its_journal(tmp_path):
    if reason := why_not(tmp_path):
        pytest.skip(reason)
    disk = SmallDisk(tmp_path / "disk", 256)
    try:
        journal = disk.path / "journal.db-journal"
        journal.write_bytes(bytes(8_192))
        commit = threading.Timer(0.1, journal.write_bytes, [b""])
        commit.start()
        disk.fill()
        commit.join()
        assert shutil.disk_usage(disk.path).free == 0
    finally:
        disk.take_down()
