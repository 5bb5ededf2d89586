"""The real Nomad keeps a task on the last host of a cluster, although its template names a service that is gone."""

import json
import time
from contextlib import ExitStack, suppress

import pytest

from shoal.simulations.processes.network import why_not
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.hosts import Site
from tests.end_to_end.discovery.nomad_agent import nomad, start_nomad
from tests.support.consul_cluster import print_figure
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

RETRIES_S = 340.0
"""With its default backoff, Nomad kills a task after a lookup has failed for a little over five minutes."""

JOB = """
job "proxy" {
  group "proxy" {
    task "proxy" {
      driver = "raw_exec"

      config {
        command = "/bin/sleep"
        args    = ["900"]
      }

      template {
        destination = "local/backends.txt"
        change_mode = "noop"
        data        = <<END
{{ range service "web" }}web@{{ .Node }} {{ end }}{{ range service "db" }}db@{{ .Node }} {{ end }}
END
      }
    }
  }
}
"""


def allocations():
    with suppress(json.JSONDecodeError):
        return json.loads(nomad("job", "allocs", "-json", "proxy").stdout)
    return []


@pytest.fixture
def site(tmp_path):
    find_program("nomad")
    if reason := why_not():
        pytest.skip(reason)
    with ExitStack() as stack:
        yield Site(tmp_path, stack)


def start_job(site, directory):
    start_nomad(site.stack, directory)
    (directory / "proxy.hcl").write_text(JOB)
    site.stack.callback(nomad, "job", "stop", "proxy")
    assert nomad("job", "run", "-detach", directory / "proxy.hcl").returncode == 0


def test_task_outlives_the_other_hosts(site, tmp_path):
    survivor, *doomed = [site.add() for _ in range(3)]
    survivor.serve("web")
    doomed[0].serve("web")
    doomed[1].serve("db", "/db")
    start_job(site, tmp_path)

    def backends():
        return {word for path in tmp_path.glob("nomad/**/local/backends.txt") for word in path.read_text().split()}

    wait_until("the template has every backend", lambda: backends() == {"web@n1", "web@n2", "db@n3"}, 60)
    lost_at = time.monotonic()
    for host in doomed:
        host.power_off()
    wait_until("the template drops the dead backends", lambda: backends() == {"web@n1"}, RETRIES_S)
    print_figure(f"the template was right {time.monotonic() - lost_at:.1f} s after the power loss")

    time.sleep(max(0.0, lost_at + RETRIES_S - time.monotonic()))
    [allocation] = allocations()
    task = allocation["TaskStates"]["proxy"]
    assert (task["State"], task["Restarts"]) == ("running", 0)

    doomed[1].power_on()
    wait_until("the template regains a backend", lambda: backends() == {"web@n1", "db@n3"}, 60)
