"""The recipes of docs/recipes.md with the real tools, on three hosts that are secured by the production guide.

The site has no route to any other network. The tests share one cluster, and each changes the settings of its own host.
Ansible forms a cluster, and Nagios checks the whole of one, so their tests get hosts of their own.
"""

import json
import re
import shlex
import shutil
from contextlib import contextmanager
from pathlib import Path

import pytest

from shoal.simulations.processes.agent_process import ExpectationFailed
from tests.clients.client_process import find_program
from tests.deploy.hosts import ADDRESSES, N1, N2, N3, NAMES, PRODUCTION, Hosts, outside_name_server
from tests.deploy.machine import why_no_machine
from tests.deploy.manual import Manual
from tests.deploy.monitor import MONITOR, boot_monitor, start_scraping, wait_for_targets
from tests.deploy.site import running_site

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

MANUAL = Manual()
RECIPES = "docs/recipes.md"
WEB = f"{N2}:8080"
"""The instance that the production guide registers."""

NOMAD_AGENT = """
data_dir             = "/var/lib/nomad"
disable_update_check = true

server {{
  enabled          = {is_server}
  bootstrap_expect = 1
}}

client {{
  enabled           = {is_client}
  cpu_total_compute = 1000
  options = {{
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
    "driver.allowlist"     = "raw_exec"
  }}
}}

plugin "raw_exec" {{
  config {{
    enabled = true
  }}
}}
"""
START_NOMAD = "systemd-run --unit nomad --setenv CHECKPOINT_DISABLE=1 nomad agent -config /etc/nomad.d\n"

DOCKER_NETWORKS = """
ip link add docker0 type bridge
ip address add 172.17.0.1/16 dev docker0
ip link set docker0 up
ip link add project type bridge
ip address add 172.18.0.1/16 dev project
ip link set project up
ip netns add app
ip link add app type veth peer name eth0 netns app
ip link set app master project up
ip -n app address add 172.18.0.2/16 dev eth0
ip -n app link set lo up
ip -n app link set eth0 up
ip -n app route add default via 172.18.0.1
"""
"""Docker's default bridge, and a Compose project's own network with one container's namespace."""

ANSIBLE_ENVIRONMENT = """
export LC_ALL=C.UTF-8 ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3 ANSIBLE_PIPELINING=1
export ANSIBLE_SSH_EXECUTABLE=$HOME/bin/ansible-ssh ANSIBLE_SSH_TRANSFER_METHOD=piped
"""
ANSIBLE_SSH = """#!/bin/bash
exec ssh "${@: -2}"
"""
"""The site's `ssh` takes no options, so this passes on only the host and the command."""


def install(hosts, address, *names):
    for name in names:
        shutil.copy(find_program(name), hosts[address].shared / name)
        hosts.type(address, f"ln -sf /mnt/{name} /usr/local/bin/{name}")


def resolve(hosts, address, name):
    return hosts.type(address, f"dig @127.0.0.1 -p 8600 +short {name}")


@contextmanager
def booted_hosts(directory):
    if reason := why_no_machine():
        pytest.skip(reason)
    for program in ("curl", "dig"):
        if shutil.which(program) is None:
            pytest.skip(f"{program} is not installed")
    with running_site(directory) as site, outside_name_server(site) as queries:
        try:
            for address in ADDRESSES:
                site.boot(address, NAMES[address])
        except ExpectationFailed as error:
            pytest.skip(str(error))
        yield Hosts(site, queries)


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    with booted_hosts(tmp_path_factory.mktemp("site")) as hosts:
        hosts.form_cluster(MANUAL)
        for heading in ("Create an operator token", "Register a service"):
            hosts.reader.paste(*MANUAL.blocks(PRODUCTION, heading))
        yield hosts


@pytest.mark.parametrize("address", ADDRESSES)
def test_consul_command_reads_on_loopback_without_settings(hosts, address):
    install(hosts, address, "consul")
    _, *rows = hosts.type(address, "consul members").splitlines()
    assert [(row.split()[0], row.split()[2]) for row in rows] == [(name, "alive") for name in NAMES.values()]
    hosts.type(address, "shoal wait --service web")
    assert "web" in hosts.type(address, "consul catalog services").split()
    assert "403" in hosts[address].run("consul", "services", "register", "-name=anonymous").stderr


def test_prometheus_scrapes_over_tls(hosts, tmp_path):
    boot_monitor(hosts.site, tmp_path)
    try:
        start_scraping(hosts.reader)
        wait_for_targets(hosts.site, {1: "n1", 2: "n2", 3: "n3"})
    finally:
        hosts.site.power_off(MONITOR)


@pytest.mark.parametrize("path", ["/v1/agent/members", "/v1/service/web", "/v1/cluster/services/web", "/metrics"])
@pytest.mark.parametrize(("client", "server"), [(N2, N1), (N1, N3)])
def test_another_host_needs_tls_and_a_token(hosts, client, server, path):
    check_needs_tls_and_a_token(hosts, client, f"{server}:4646{path}")


def check_needs_tls_and_a_token(hosts, client, location):
    token = (hosts.site.workdir / "operator.token").read_text().strip()
    authorized = ("--header", f"Authorization: Bearer {token}")
    hosts.type(client, "shoal keys ca >ca.pem")

    def get(scheme, *options):
        curl = ("curl", "--silent", "--max-time", "30", "--cacert", "/mnt/ca.pem", "--write-out", "\n%{http_code}")
        body, _, status = hosts[client].run(*curl, *options, f"{scheme}://{location}").stdout.rpartition("\n")
        return int(status), body

    status, content = get("https", *authorized)
    assert status == 200
    assert len(content) > len("[]\n")

    status, _ = get("https")
    assert status in (401, 403)
    for options in ((), authorized):
        status, _ = get("http", *options)
        assert status in (0, 400)  # curl reports 0 if there is no response


def test_nomad_runs_a_job_whose_template_lists_a_service(hosts):
    """The client on the second host finds the server on the first in the catalog."""
    configure, submit = MANUAL.blocks(RECIPES, "Nomad")
    export = submit.splitlines(keepends=True)[0]

    def has_ready_client():
        return "ready" in hosts[N1].run("sh", "-c", f"{export}nomad node status").stdout

    for address in (N1, N2):
        install(hosts, address, "nomad")
        roles = {"is_server": json.dumps(address == N1), "is_client": json.dumps(address == N2)}
        hosts.write(address, "/etc/nomad.d/agent.hcl", NOMAD_AGENT.format(**roles))
        hosts.type(address, configure)
    try:
        hosts.type(N1, START_NOMAD, "shoal wait --service nomad --timeout 60s")
        hosts.type(N2, START_NOMAD)
        hosts.wait_until("the client is ready", has_ready_client)
        hosts.write(N1, "proxy.hcl", *MANUAL.blocks(RECIPES, "Nomad", "hcl"))
        hosts.type(N1, submit)  # it returns when the deployment is healthy

        hosts.type(N3, "shoal wait --service proxy")
        _, _, port, _ = resolve(hosts, N3, "proxy.service.consul SRV").split()
        url = f"http://{resolve(hosts, N3, 'proxy.service.consul')}:{port}/backends.txt"

        def backends():
            return hosts.type(N3, f"curl --silent --fail {url}").split()

        assert backends() == [WEB]
        hosts.type(N3, "shoal services register web --port 8081")
        hosts.wait_until("the template lists the new instance", lambda: backends() == [WEB, f"{N3}:8081"])
        hosts.type(N3, "shoal services deregister web")
        hosts.wait_until("the template drops the instance", lambda: backends() == [WEB])

        hosts.type(N1, export, "nomad job stop -detach proxy")
        hosts.wait_until("the job's service is gone", lambda: not resolve(hosts, N3, "proxy.service.consul"))
    finally:
        for address in (N1, N2):
            hosts[address].run("systemctl", "stop", "nomad")


def test_terraform_registers_an_external_service(hosts):
    tofu, provider = find_program("tofu"), Path(find_program("terraform-provider-consul")).resolve()
    home = hosts.site.workdir.parent
    (home / "bin" / "tofu").symlink_to(tofu)
    version, platform = provider.parts[-3:-1]
    mirrored = home / "mirror" / "registry.opentofu.org" / "hashicorp" / "consul" / version / platform
    shutil.copytree(provider.parent, mirrored)
    (home / ".tofurc").write_text(f'provider_installation {{\n  filesystem_mirror {{ path = "{home}/mirror" }}\n}}\n')
    (hosts.site.workdir / "main.tf").write_text(*MANUAL.blocks(RECIPES, "Terraform", "hcl"))

    prepare, apply = MANUAL.blocks(RECIPES, "Terraform")
    hosts.reader.paste("export CHECKPOINT_DISABLE=1\n", prepare)
    check_needs_tls_and_a_token(hosts, N2, f"{N1}:8500/v1/health/service/web")
    hosts.reader.paste(apply)
    assert json.loads(hosts.reader.shell("tofu output -json web")) == [WEB]
    hosts.wait_until("the service resolves", lambda: resolve(hosts, N3, "postgres.service.consul") == "10.0.0.50")
    _, weight, port, _ = resolve(hosts, N3, "postgres.service.consul SRV").split()
    assert (weight, port) == ("1", "5432")

    hosts.reader.shell("tofu plan -detailed-exitcode")  # it fails if anything is left to change
    hosts.reader.shell("tofu destroy -auto-approve")
    hosts.wait_until("the service is gone", lambda: not resolve(hosts, N3, "postgres.service.consul"))


def test_compose_containers_reach_the_agent_on_the_bridge(hosts):
    install(hosts, N3, "docker-compose", "consul")
    listen, credentials = MANUAL.blocks(RECIPES, "Compose")
    hosts.type(N3, listen)  # before the bridge exists, as at boot
    hosts.type(N3, DOCKER_NETWORKS, credentials, "shoal wait --service web")
    hosts.write(N3, "compose.yaml", *MANUAL.blocks(RECIPES, "Compose", "yaml"))
    service = json.loads(hosts.type(N3, "docker-compose config --format json"))["services"]["app"]
    enter = imitate_container(hosts, N3, service)

    def run(command):
        return hosts[N3].run("sh", "-c", f"{enter} {command}")

    assert run("getent ahostsv4 web.service.consul").stdout.split()[:1] == [N2]
    assert "status: NXDOMAIN" in run("dig outside.test").stdout
    assert any(b"\x07outside\x04test" in query for query in hosts.outside_queries)

    listed = run("consul catalog services")
    assert "web" in listed.stdout.split(), listed.stderr
    assert "web" not in run("env -u CONSUL_HTTP_TOKEN consul catalog services").stdout
    assert run("env CONSUL_HTTP_ADDR=http://172.17.0.1:8500 consul catalog services").returncode != 0

    assert "web" in hosts.type(N3, "consul catalog services").split()
    assert resolve(hosts, N3, "web.service.consul") == N2


def imitate_container(hosts, address, service):
    """Return a command prefix that applies a Compose service's name servers, hosts, volumes and environment."""
    # `ip netns exec` mounts the files of this directory over those in /etc.
    directory = Path("/etc/netns/app")
    hosts.write(address, directory / "resolv.conf", "".join(f"nameserver {server}\n" for server in service["dns"]))
    entries = (entry.split("=") for entry in service["extra_hosts"])
    hosts.write(address, directory / "hosts", "".join(f"{ip} {name}\n" for name, ip in entries))
    for volume in service["volumes"]:
        target = Path(volume["target"])
        hosts.type(address, f"touch {target}; cp {volume['source']} {directory / target.relative_to('/etc')}")
    variables = (f"{name}={value}" for name, value in service["environment"].items())
    return shlex.join(["ip", "netns", "exec", "app", "env", *variables])


def test_ansible_forms_the_cluster_and_restarts_only_when_needed(tmp_path):
    ansible = find_program("ansible-playbook")
    (command,) = MANUAL.blocks(RECIPES, "Ansible")
    with booted_hosts(tmp_path) as hosts:
        (tmp_path / "bin" / "ansible-playbook").symlink_to(ansible)
        (tmp_path / "bin" / "ansible-ssh").write_text(ANSIBLE_SSH)
        (tmp_path / "bin" / "ansible-ssh").chmod(0o755)
        (hosts.site.workdir / "shoal.yml").write_text(*MANUAL.blocks(RECIPES, "Ansible", "yaml"))
        hosts.reader.paste(ANSIBLE_ENVIRONMENT, *MANUAL.blocks(PRODUCTION, "Create the cluster"))

        def play(options=""):
            return hosts.reader.shell(f"{command.strip()} {options}")

        def roles():
            return [member["tags"].get("role") for _, member in sorted(hosts.members(N1).items())]

        play()
        hosts.wait_until("every host has joined with its tag", lambda: roles() == ["web", "web", "web"])
        assert re.findall(r"changed=(\d+)", play()) == ["0", "0", "0"]

        first_pid = hosts.unit(N2, "shoal", "MainPID")
        play(f"--limit {N2} --extra-vars role=db")
        hosts.wait_until("the new tag has spread", lambda: roles() == ["web", "db", "web"])
        assert hosts.unit(N2, "shoal", "MainPID") == first_pid

        play(f"--limit {N2} --extra-vars dns_ttl=7s")
        assert hosts.unit(N2, "shoal", "MainPID") != first_pid
        _, ttl, *_ = hosts.type(N2, "dig @127.0.0.1 -p 8600 +noall +answer n1.node.consul").split()
        assert ttl == "7"

        valid = hosts.type(N1, "cat /etc/shoal/shoal.toml")
        rejection = play("--extra-vars dns_ttl=soon || true")
        assert "dns_node_ttl" in rejection
        assert re.findall(r"failed=(\d+)", rejection) == ["1"]  # the other hosts are not tried
        assert hosts.type(N1, "cat /etc/shoal/shoal.toml") == valid


def test_nagios_plugin_tells_the_verdicts_apart(tmp_path):
    find_program("jq")
    create_token, plugin = MANUAL.blocks(RECIPES, "Nagios")
    with booted_hosts(tmp_path) as hosts:
        hosts.form_cluster(MANUAL)
        hosts.write(N1, "/usr/local/bin/check_shoal", plugin)
        hosts.type(N1, "chmod +x /usr/local/bin/check_shoal; id nagios || useradd --system nagios\n", create_token)

        def wait_for(exit_status, pattern):
            def is_reported():
                done = hosts[N1].run("runuser", "--user", "nagios", "check_shoal")
                return done.returncode == exit_status and re.fullmatch(f"{pattern}\n", done.stdout)

            hosts.wait_until(f"the plugin prints {pattern!r} and exits with {exit_status}", is_reported)

        wait_for(0, "healthy")
        hosts.type(N2, "shoal services register db --port 5432")
        hosts.type(N3, "shoal services register db --port 5432 --check-ttl 1h")  # critical until its first heartbeat
        wait_for(1, "degraded - .*db.*")
        hosts.type(N2, "shoal services deregister db")
        wait_for(2, "critical - .*db.*")
        hosts.type(N1, "systemctl stop shoal")
        wait_for(3, "unknown - .*")
