"""A real agent with the settings of deploy/kubernetes, in the conditions that Kubernetes gives a pod."""

import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.client.http import Client
from shoal.node.config.load import load_config
from shoal.node.config.parse import ConfigError
from shoal.node.storage.key_file import write_key_file
from shoal.simulations.processes.agent_process import AgentProcess
from tests.deploy.manifest import DEPLOY, pod_container, pod_environ
from tests.support.certificate import make_certificate
from tests.support.http import request
from tests.support.polling import wait_until
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

SUFFIXES = ("", ".prod", ".prod.svc", ".prod.svc.cluster.local", ".prod.svc.cluster.local.")
HOSTS = ("shoal", "shoal-http", "shoal-register", "shoal-0.shoal", "10-1-2-3.shoal")
NAMES = (
    *(name + suffix for name in HOSTS for suffix in SUFFIXES),
    *("shoal-0", "10-1-2-3.prod.pod", "10-1-2-3.prod.pod.cluster.local", "Shoal.Prod"),
)
OTHER_NAMES = ("example.com", "shoal.test", "shoal.prod.svc.example.com", "a.b.shoal", ".shoal", "xshoal", "prod.pod")
PID_NAMESPACE = ("unshare", "--pid", "--fork", "--kill-child")


def service_links(service: str, address: str = "10.96.0.7") -> dict[str, str]:
    """Return the variables that the kubelet sets for a Service with a cluster IP and three named ports."""
    prefix, host = service.upper().replace("-", "_"), f"[{address}]" if ":" in address else address
    links = {"SERVICE_HOST": address, "SERVICE_PORT": "4646", "PORT": f"tcp://{host}:4646"}
    for name, port, protocol in (("HTTP", "4646", "tcp"), ("GOSSIP_UDP", "7946", "udp"), ("X1", "9", "sctp")):
        link = f"PORT_{port}_{protocol.upper()}"
        links |= {f"SERVICE_PORT_{name}": port, link: f"{protocol}://{host}:{port}"}
        links |= {f"{link}_PROTO": protocol, f"{link}_PORT": port, f"{link}_ADDR": address}
    return {f"{prefix}_{name}": value for name, value in links.items()}


def make_pod(directory: Path) -> AgentProcess:
    """Return the first pod of the namespace `prod`, on loopback and without seeds."""
    write_key_file(directory / "cluster.key")
    environ = pod_environ("shoal-0", "prod") | {"SHOAL_KEY_FILE": str(directory / "cluster.key"), "SHOAL_JOIN": ""}
    return AgentProcess("shoal-0", directory, ("--consul-http", "127.0.0.1:0"), environ=environ)


@pytest.fixture(scope="module")
def pod(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AgentProcess]:
    """Start a pod beside a Service named shoal-http."""
    pod = make_pod(tmp_path_factory.mktemp("pod"))
    pod.environ |= service_links("shoal-http")
    try:
        pod.start()
        yield pod
    finally:
        pod.kill()


def status(url: object, method: str, path: str, headers: dict[str, str]) -> int:
    return request(str(url), method, path, headers=headers, timeout_s=10).status


@pytest.mark.parametrize("address", ["10.96.0.7", "fd00::7"])
@pytest.mark.parametrize(
    "service", ["shoal", "shoal-http", "shoal-node", "shoal-consul-http", "shoal-0", "shoal-join", "shoal-port"]
)
def test_service_links_change_no_setting(service: str, address: str) -> None:
    environ = {"HOME": "/data", **pod_environ("shoal-0")}
    assert load_config({}, environ | service_links(service, address)) == load_config({}, environ)


@pytest.mark.parametrize("variable", ["SHOAL_HTTP_PORT", "SHOAL_BIND_ADDR", "SHOAL_HTTP_HOST"])
def test_mistake_that_resembles_a_service_link_is_reported(variable: str) -> None:
    with pytest.raises(ConfigError, match=variable):
        load_config({}, {"HOME": "/data", variable: "8080"})


def test_dns_names_of_the_service_and_the_pod_are_served(pod: AgentProcess) -> None:
    served = [name for name in NAMES + OTHER_NAMES if status(pod.url, "GET", "/livez", {"Host": f"{name}:4646"}) == 200]
    assert served == list(NAMES)


def test_join_requires_a_token_on_every_listener(pod: AgentProcess) -> None:
    nomad = (pod.url, f"/v1/agent/join?address={pod.gossip}")
    consul = (pod.listening["consul_http"], f"/v1/agent/join/{pod.gossip}")
    reader = pod.ask("POST", "/v1/cluster/tokens", body={"name": "r", "scopes": ["agent:read"]}).json()["token"]
    for method, (url, path) in (("PUT", nomad), ("POST", nomad), ("PUT", consul), ("GET", consul)):
        assert status(url, method, path, {}) == 403
        assert status(url, method, path, {"Authorization": f"Bearer {reader}"}) == 403
        assert status(url, method, path, {"Authorization": f"Bearer {pod.token}"}) == 200


def test_pod_with_a_certificate_serves_only_its_probes_in_cleartext(tmp_path: Path) -> None:
    certificate, key = make_certificate(tmp_path)
    pod = make_pod(tmp_path)
    pod.environ |= {"SHOAL_HTTP_TLS_CERT": str(certificate), "SHOAL_HTTP_TLS_KEY": str(key)}
    try:
        pod.start()
        plain = str(pod.url).replace("https://", "http://")
        for name in ("startupProbe", "livenessProbe", "readinessProbe"):
            path = pod_container()[name]["httpGet"]["path"]
            wait_until(f"{name} passes", lambda path=path: status(plain, "GET", path, {}) == 200)
        assert status(plain, "GET", "/readyz", {"Host": "example.com"}) == 403
        with pytest.raises(ConnectionError):
            status(plain, "GET", "/v1/cluster/members", {"Authorization": f"Bearer {pod.token}"})
    finally:
        pod.kill()


def test_documented_token_works_on_every_pod_and_a_scale_down_fails_nobody(tmp_path: Path) -> None:
    *_, source = pod_container()["envFrom"]
    command = (DEPLOY / "README.md").read_text().split(f"create configmap {source['configMapRef']['name']} ")[1]
    operator_key = str(tmp_path / "operator.key")
    public_key = run(sys.executable, "-m", "shoal", "keys", "operator", operator_key).stdout.split()[-1]
    settings = dict(re.findall(r"--from-literal=(\w+)=(\S+)", command.replace('"$OPERATOR"', public_key)))
    del settings["SHOAL_HTTP_TLS_CERT"], settings["SHOAL_HTTP_TLS_KEY"]  # as in a cluster without the secret
    write_key_file(tmp_path / "cluster.key")
    settings |= {"SHOAL_KEY_FILE": str(tmp_path / "cluster.key"), "SHOAL_JOIN": ""}
    names = ("shoal-0", "shoal-1", "shoal-2")
    pods = [AgentProcess(name, tmp_path, environ=pod_environ(name, settings=settings)) for name in names]
    first, second, last = pods
    try:
        first.start()
        second.start(join=[first.gossip])
        last.start(join=[first.gossip])
        arguments = ("--cluster", "--operator-key", operator_key, "--name", "app", "--scope", "node:read")
        headers = {"Authorization": f"Bearer {first.shoal('token', 'create', *arguments).stdout.strip()}"}
        wait_until(
            "all accept it", lambda: {status(pod.url, "GET", "/v1/cluster/members", headers) for pod in pods} == {200}
        )

        os.kill(last.pid, signal.SIGTERM)
        last.wait_end()
        first.shoal("force-leave", last.name)
        wait_until("it has left", lambda: first.sees(last.name, "left") and second.sees(last.name, "left"))
        last.start(join=[first.gossip])
        wait_until("it is back", lambda: second.sees(last.name, "alive"))
    finally:
        for pod in pods:
            pod.kill()


@pytest.mark.long
@pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("setpriv"), reason="needs root and setpriv")
@pytest.mark.parametrize("mode", [0o777, 0o2777])
def test_pod_keeps_a_private_identity_on_a_world_writable_volume(tmp_path: Path, mode: int) -> None:
    pod = make_pod(tmp_path)
    # the capability lets the pod's user read an interpreter and a checkout below /root
    reading = ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")
    pod.launcher = ("setpriv", "--reuid=10001", "--regid=10001", "--clear-groups", *reading)
    os.chown(tmp_path / "cluster.key", 0, 10001)
    (tmp_path / "cluster.key").chmod(0o440)
    pod.data_dir.mkdir()
    pod.data_dir.chmod(mode)
    ids = set()
    for _ in range(2):
        try:
            pod.start()
        finally:
            pod.kill()
        ids.add(pod.id)
        assert not [path for path in pod.data_dir.rglob("*") if path.stat().st_mode & 0o077]
        subprocess.run(["chmod", "-R", "g+rwX", pod.data_dir], check=True)  # as the kubelet does for the fsGroup
    assert len(ids) == 1


def children(pid: int) -> list[int]:
    """Return the children of a process, zombies included."""
    listed = subprocess.run(["ps", "-o", "pid=", "--ppid", str(pid)], capture_output=True, text=True, check=False)
    return [int(word) for word in listed.stdout.split()]


@pytest.mark.long
def test_first_process_reaps_orphans_and_keeps_exit_codes(tmp_path: Path) -> None:
    if not shutil.which("unshare") or subprocess.run([*PID_NAMESPACE, "true"], check=False).returncode:
        pytest.skip("needs a PID namespace")
    pod = make_pod(tmp_path)
    pod.launcher = (*PID_NAMESPACE, "env", "-u", "SHOAL_DIE_WITH_PARENT")  # the parent is outside the namespace
    runs = tmp_path / "runs"
    runs.touch()
    scripts = {"passing": "exit 0", "warning": "exit 1", "critical": "sleep 60 & sleep 60"}
    try:
        pod.start("--enable-script-checks")
        (first,) = children(pod.pid)
        consul = Client(str(pod.listening["consul_http"]), pod.token)
        for name, script in scripts.items():
            arguments = ["sh", "-c", f"(true &); echo >>{runs}; {script}"]
            check = {"Name": name, "Args": arguments, "Interval": "1s", "Timeout": "500ms"}
            assert consul.exchange("PUT", "/v1/agent/check/register", {}, check).status == 200
        wait_until("the checks have run a few times", lambda: runs.stat().st_size >= 9)
        assert {name: check["Status"] for name, check in consul.get("/v1/agent/checks").items()} == {
            name: name for name in scripts
        }
        wait_until("no orphan is left", lambda: len(children(first)) <= 1)
        os.kill(first, signal.SIGINT)
        assert pod.wait_end() == 0
    finally:
        pod.kill()
