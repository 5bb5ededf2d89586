"""Programs that watch a real agent repeat a request when there is a change, and not before.

Each program is represented by loops written after its source (tests.clients.watchers). Where it is installed, on the
path or in .clients/bin, it runs too, and a proxy counts its requests.
"""

import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.port_block import free_port
from tests.clients.client_process import find_program
from tests.clients.counting_proxy import counting_proxy
from tests.clients.watchers import NOMAD_PROGRAMS, PROGRAMS, watch
from tests.support.consul_cluster import consul_port, print_figure, put, running_consul_cluster, wait_catalog
from tests.support.programs import running

pytestmark = pytest.mark.end_to_end

WATCHED_S = 3.0
QUIET_ASKS_MAX = 4
"""Requests of one path in that time while nothing changes: the first read, one that blocks, and two for answers with an
earlier change. A program that is answered at once without a change makes hundreds."""
REAL_WATCHED_S = 6.0
"""The time limit, with a program's start."""


@pytest.fixture(scope="module")
def agent(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """Run one node with a service whose check passes."""
    with running_consul_cluster(tmp_path_factory.mktemp("watchers"), 1) as cluster:
        service = {"Name": "web", "Port": 8000, "Tags": ["urlprefix-/web"]}
        put(cluster.seed, "agent/service/register", {**service, "Check": {"TTL": "600s", "Status": "passing"}})
        wait_catalog("the service is there", cluster.seed, "health/service/web", bool)
        yield cluster.seed


@pytest.fixture(scope="module")
def asked(agent: AgentProcess) -> dict[str, Counter[str]]:
    """Run the loops of all programs side by side; return by program how often each path was requested."""
    ports = dict.fromkeys(PROGRAMS, consul_port(agent))
    ports |= dict.fromkeys(NOMAD_PROGRAMS, int(agent.http_bind.rsplit(":", 1)[1]))
    with ThreadPoolExecutor(len(ports)) as pool:
        counts = pool.map(lambda name: watch((PROGRAMS | NOMAD_PROGRAMS)[name], ports[name], WATCHED_S), ports)
        return dict(zip(ports, counts, strict=True))


def assert_quiet(program: str, counts: Counter[str]) -> None:
    """Check that no path was requested without a pause, and that something was requested."""
    print_figure(f"{program}: {dict(counts.most_common(6))}")
    assert counts, f"{program} asked for nothing"
    spun = {path: number for path, number in counts.items() if number > QUIET_ASKS_MAX}
    assert not spun, f"{program} asked {spun} while nothing changed"


@pytest.mark.parametrize("program", PROGRAMS)
def test_consul_watcher_makes_few_requests_while_idle(asked: dict[str, Counter[str]], program: str) -> None:
    assert_quiet(program, asked[program])


@pytest.mark.parametrize("program", NOMAD_PROGRAMS)
def test_nomad_watcher_makes_few_requests_while_idle(asked: dict[str, Counter[str]], program: str) -> None:
    assert_quiet(program, asked[program])


REAL: Final = {
    "fabio": (
        "fabio -registry.consul.addr {agent} -registry.consul.register.enabled=false "
        "-proxy.addr {free} -ui.addr {other}"
    ),
    "consul-template": "consul-template -consul-addr {agent} -template {directory}/in.tpl:{directory}/out",
    "envconsul": "envconsul -consul-addr {agent} -prefix app/ sleep 8",
    "consul watch key": "consul watch -http-addr {agent} -type=key -key=a/b cat",
    "consul watch keyprefix": "consul watch -http-addr {agent} -type=keyprefix -prefix=a/ cat",
    "consul watch service": "consul watch -http-addr {agent} -type=service -service=web cat",
    "consul watch checks": "consul watch -http-addr {agent} -type=checks cat",
    "consul watch event": "consul watch -http-addr {agent} -type=event cat",
    "traefik": (
        "traefik --global.checknewversion=false --global.sendanonymoususage=false "
        "--providers.consul.endpoints={agent} --entrypoints.web.address={free}"
    ),
}
"""Programs that do not register themselves, which would be a change."""
TEMPLATE: Final = """
{{ keyOrDefault "a/b" "x" }} {{ range ls "a" }}{{ .Key }}{{ end }} {{ range nodes }}{{ .Node }}{{ end }}
{{ range services }}{{ .Name }}{{ end }} {{ range service "web" }}{{ .Address }}{{ end }}
"""


@pytest.mark.parametrize("name", REAL)
def test_real_program_makes_few_requests_while_idle(agent: AgentProcess, tmp_path: Path, name: str) -> None:
    program, *arguments = REAL[name].split()
    path = find_program(program)
    (tmp_path / "in.tpl").write_text(TEMPLATE)
    with counting_proxy(consul_port(agent)) as proxy:
        addresses = {key: f"127.0.0.1:{free_port()}" for key in ("free", "other")}
        command = [part.format(agent=f"127.0.0.1:{proxy.port}", directory=tmp_path, **addresses) for part in arguments]
        with running([path, *command], log=tmp_path / "log", cwd=tmp_path, start_new_session=True) as process:
            time.sleep(REAL_WATCHED_S)  # no condition to wait for: the test shows that nothing happens
            assert process.poll() is None, f"{name} ended: {(tmp_path / 'log').read_text()[-500:]}"
            assert_quiet(name, proxy.counts())
