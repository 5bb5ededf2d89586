"""Runs Alertmanager with the shipped routing, and a webhook in each of its two receivers."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from shoal.simulations.processes.port_block import free_address
from tests.clients.client_process import find_program
from tests.support.http import request
from tests.support.polling import wait_until
from tests.support.programs import run, running

RECEIVERS = ("page", "ticket")
START_TIMEOUT_S = 60.0


def alertmanager_command() -> list[str | Path]:
    """Debian's build reads its templates from /usr/share, so an unpacked package needs a private mount namespace."""
    program = Path(find_program("prometheus-alertmanager")).resolve()
    if Path("/usr/share/prometheus/alertmanager").is_dir():
        return [program]
    mount = 'mount --bind "$0" /usr/share && exec "$@"'
    isolated = [find_program("unshare"), "--map-root-user", "--mount", "sh", "-c", mount, program.parents[1] / "share"]
    if run(*isolated, "true").returncode:
        pytest.skip("no mount namespace here: install prometheus-alertmanager instead")
    return [*isolated, program]


def fill_in_receivers(routing: str, url: str) -> str:
    """Make each receiver post to the URL followed by its name."""
    for name in RECEIVERS:
        line = f"  - name: {name}\n"
        assert line in routing
        routing = routing.replace(line, f'{line}    webhook_configs: [{{url: "{url}/{name}"}}]\n')
    return routing


@contextmanager
def running_alertmanager(config: Path) -> Iterator[str]:
    """Yield its host:port. Its data and its log are beside the configuration."""
    address = free_address()
    options = [
        f"--config.file={config}",
        f"--storage.path={config.parent / 'alertmanager'}",
        f"--web.listen-address={address}",
        "--cluster.listen-address=",
    ]

    def is_ready() -> bool:
        try:
            return request(address, "GET", "/-/ready").status == 200
        except OSError:
            return False

    with running([*alertmanager_command(), *options], log=config.parent / "alertmanager.log"):
        wait_until("Alertmanager responds", is_ready, START_TIMEOUT_S)
        yield address
