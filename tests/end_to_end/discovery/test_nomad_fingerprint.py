"""The real Nomad reads the attributes of its node from /v1/agent/self."""

from contextlib import ExitStack

import pytest

from shoal.simulations.processes.network import address_of, why_not
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.hosts import Site
from tests.end_to_end.discovery.nomad_agent import nomad, start_nomad
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

JOB = """
job "dns" {
  type = "batch"

  group "dns" {
    task "dns" {
      driver = "raw_exec"

      env {
        DNS = "${attr.unique.consul.dns.addr} ${attr.consul.dns.port}"
      }

      config {
        command = "/usr/bin/printenv"
        args    = ["DNS"]
      }
    }
  }
}
"""
NO_ADDRESS = "${attr.unique.consul.dns.addr}"
"""Nomad takes no loopback address, with Consul either, because a container could not reach it."""


def remove_job(directory):
    """Have Nomad unmount the task's directories, which it leaves mounted when it exits."""

    def is_removed():
        nomad("system", "gc")
        return not any(directory.glob("nomad/alloc/*/dns/secrets"))

    nomad("job", "stop", "-purge", "-detach", "dns")
    wait_until("the allocation is removed", is_removed, 60)


@pytest.mark.parametrize(
    ("dns", "printed"),
    [
        (f"127.0.0.1:8600,{address_of(1)}:8600", f"{address_of(1)} 8600"),
        ("127.0.0.1:8600", f"{NO_ADDRESS} 8600"),
        ("off", f"{NO_ADDRESS} -1"),
    ],
)
def test_task_gets_the_address_of_dns_and_nomad_does_not_warn(tmp_path, dns, printed):
    find_program("nomad")
    if reason := why_not():
        pytest.skip(reason)

    def output():
        return "".join(path.read_text() for path in tmp_path.glob("nomad/**/dns.stdout.0"))

    with ExitStack() as stack:
        Site(tmp_path, stack).add("--dns", dns, "--dns-allow-open")
        start_nomad(stack, tmp_path)
        (tmp_path / "dns.hcl").write_text(JOB)
        stack.callback(remove_job, tmp_path)
        assert nomad("job", "run", "-detach", tmp_path / "dns.hcl").returncode == 0
        wait_until("the task has run", output, 60)
        seen = output().strip()
    log = (tmp_path / "nomad.log").read_text().splitlines()
    warnings = [line for line in log if "[WARN]" in line and "fingerprint_mgr.consul" in line]
    assert (seen, warnings) == (printed, [])
