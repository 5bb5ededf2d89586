"""The real Nomad, for the first host of a `Site`. Its update check and cloud probes are off."""

import os

from tests.clients.client_process import find_program
from tests.support.polling import wait_until
from tests.support.programs import run, running

ENVIRONMENT = {"NOMAD_ADDR": "http://127.0.0.1:4645", "CHECKPOINT_DISABLE": "1"}

AGENT = """
disable_update_check = true

ports {
  http = 4645
}

consul {
  address = "127.0.0.1:8500"
}

client {
  cpu_total_compute = 1000
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
    "driver.allowlist"     = "raw_exec"
  }
}
"""


def nomad(*words):
    return run(find_program("nomad"), *words, env=os.environ | ENVIRONMENT)


def start_nomad(stack, directory):
    """Run an agent until `stack` closes, with its data in `nomad` and its log in `nomad.log`."""
    (directory / "agent.hcl").write_text(AGENT)
    # Nomad mounts a file system for each task. A mount namespace removes those when it ends.
    command = ["unshare", "--mount", find_program("nomad"), "agent", "-dev", "-config", directory / "agent.hcl"]
    command += ["-data-dir", directory / "nomad"]
    stack.enter_context(running(command, log=directory / "nomad.log", env=os.environ | ENVIRONMENT))
    wait_until("the client is ready", lambda: "ready" in nomad("node", "status").stdout, 60)
