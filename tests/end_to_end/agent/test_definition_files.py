"""Definition files at a real agent: what it ignores is reported, and what it accepts can be shown."""

import json

import pytest

from shoal.simulations.processes.cluster import running_cluster
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


def test_warnings_are_logged_once_at_start_and_at_reload(tmp_path):
    (directory := tmp_path / "conf.d").mkdir()
    (directory / "a.hcl").write_text('bootstrap_expect = 3\nservice { name = "/a\\n?b", _owner = "me" }')
    with running_cluster(tmp_path, 1) as cluster:
        agent = cluster.other("n2", "--config-dir", str(directory))
        agent.start()

        def is_logged(count):
            return [agent.messages().count(key) for key in ("bootstrap_expect", "owner")] == [count, count]

        wait_until("it warns at start", lambda: is_logged(1))
        assert agent.shoal("reload").returncode == 0
        wait_until("it warns at reload", lambda: is_logged(2))
        assert len(json.loads(agent.shoal("services", "/a\n?b", "--json").stdout)) == 1
