"""The Kubernetes guide's own commands, under a real kubelet."""

import re
import time
from contextlib import contextmanager
from datetime import datetime
from itertools import count

import pytest

from shoal.benchmarks.release import commit_of, previous_release
from tests.deploy.containers import programs
from tests.deploy.containers.images import BASE
from tests.deploy.containers.namespace import FORWARDED_PORT, HTTP_PORT, PODS, Namespace, guide
from tests.deploy.containers.sandbox import open_sandbox
from tests.deploy.manifest import DEPLOY, KUBERNETES, NODE_AGENT, pod_template, read_yaml
from tests.deploy.manual import Manual
from tests.support.environment import export

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

RELEASE = previous_release()
DNS_CACHE_S = 30
HTTP_URL = "https://shoal-http:4646"
NODE_URL = f"https://{NODE_AGENT}:4646"
NUMBERS = count(1)
APP_TOKEN = "SHOAL_TOKEN=$(kubectl get secret shoal-app --output jsonpath={.data.SHOAL_TOKEN} | base64 --decode)"


@pytest.fixture(scope="module")
def released_source(tmp_path_factory):
    return export(commit_of(RELEASE), tmp_path_factory.mktemp("released"))


@pytest.fixture(scope="module")
def kubernetes(runtimes, builder, released_source):
    pause = "localhost/pause:latest"
    prometheus = read_yaml(KUBERNETES / "prometheus.yaml")["spec"]["template"]["spec"]["containers"][0]["image"]
    builder.assemble(pause, BASE, {}, ["sleep", "infinity"])
    builder.assemble(prometheus, BASE, {programs.DIRECTORY / "usr/bin/prometheus": "/usr/bin/"}, ["prometheus"])
    builder.build(released_source, f"shoal:{RELEASE}")
    images = [pause, prometheus, "shoal:latest", f"shoal:{RELEASE}"]
    archives = [builder.save(name) for name in images]
    with open_sandbox("kubernetes", archives) as sandbox:
        yield sandbox


@pytest.fixture
def namespace(kubernetes):
    name = f"team{next(NUMBERS)}"
    yield Namespace(kubernetes, name)
    kubernetes.run(f"kubectl delete namespace {name} --wait=false")


def install_until(namespace, command):
    """Run the guide's installation up to a command."""
    install = "".join(guide("Kubernetes"))
    namespace.run(install[: install.index(command)])


@contextmanager
def no_token_in_cleartext(namespace):
    """Capture the network during a block that installs Shoal and leaves its clients running."""
    with namespace.capture() as traffic:
        yield
        tokens = namespace.tokens()
        clients = namespace.client_addresses()
    assert traffic.leaks(*tokens) == []
    assert traffic.tls_clients(HTTP_PORT) | traffic.tls_clients(FORWARDED_PORT) >= clients
    assert traffic.clients(HTTP_PORT, containing=b"GET /readyz"), "the capture cannot read even the kubelet's probes"


def connect_clients_and_monitor(namespace):
    namespace.run(*guide("Restrict access"))
    _, _, create_token = guide("Connect clients")
    with namespace.forwarded() as run:
        run(create_token)
        run(*guide("Monitor the pods"))
    namespace.start_app()


def uninstall(namespace, lookup_url):
    """Check that the policy shuts out a client without the label, and that the guide's commands remove everything."""
    lookup = f"kubectl exec app -- shoal services --http {lookup_url}"
    namespace.run(lookup)
    namespace.run("kubectl label pod app shoal-client-")
    namespace.wait("the policy shuts the app out", lambda: namespace.shell.attempt(lookup).returncode)

    namespace.run("kubectl delete deployment/worker")
    namespace.run(*guide("Uninstall"))
    kinds = "all,secrets,configmaps,persistentvolumeclaims,networkpolicies,poddisruptionbudgets"
    namespace.wait("nothing is left", lambda: set(namespace.get(kinds)) == {"app", "kube-root-ca.crt"})


def test_guide_from_install_to_uninstall(namespace):
    with no_token_in_cleartext(namespace):
        follow_guide(namespace)
    uninstall(namespace, HTTP_URL)


def follow_guide(namespace):
    namespace.install()
    ids = namespace.wait_for_cluster()
    connect_clients_and_monitor(namespace)
    namespace.start_workers("shoal-http")
    namespace.wait("Prometheus scrapes every pod", lambda: namespace.scraped_pods() == PODS)

    apply, restart, _ = guide("Update the pods")
    with namespace.every_lookup_passing(HTTP_URL):
        _, issue_certificate, _ = guide("Kubernetes")
        first_certificate = served_certificate(namespace)
        namespace.run(issue_certificate + apply + restart)
        assert served_certificate(namespace) != first_certificate
        time.sleep(2 * DNS_CACHE_S)  # a TTL would expire in this time, and a rotation needs it
        assert namespace.wait_for_cluster() == ids
        rotate_key_and_replace_volume(namespace, ids)
        scale_down_and_up(namespace)

    ids = namespace.wait_for_cluster()
    # kubectl waits for one pod after another, and would wait forever for one that has already been replaced.
    namespace.run(f"kubectl delete pod --wait=false {' '.join(PODS)}")
    assert namespace.wait_for_cluster() == ids
    namespace.wait("Prometheus scrapes the new pods", lambda: namespace.scraped_pods() == PODS)

    namespace.wait_for_workers()


def served_certificate(namespace):
    script = "import ssl; print(ssl.get_server_certificate(('shoal-register', 4646)))"
    return namespace.run("kubectl exec --stdin app -- python3", script)


def test_guide_with_node_agents(namespace):
    with no_token_in_cleartext(namespace):
        follow_guide_with_node_agents(namespace)
    uninstall(namespace, NODE_URL)


def follow_guide_with_node_agents(namespace):
    namespace.install()
    namespace.wait_for_cluster()
    connect_clients_and_monitor(namespace)
    namespace.run(*guide("Run an agent on each node"))
    first = namespace.wait_for_node_agent()
    namespace.start_workers(NODE_AGENT)
    assert namespace.endpoints(NODE_AGENT) == {first}
    assert namespace.endpoints("shoal") == namespace.endpoints("shoal-http") == set(PODS)
    assert namespace.get("poddisruptionbudgets")["shoal"]["status"]["expectedPods"] == len(PODS)

    apply, restart_seeds, _ = guide("Update the pods")
    with namespace.every_lookup_passing(NODE_URL):
        namespace.run(apply + restart_seeds)
        namespace.wait("Prometheus scrapes every pod", lambda: namespace.scraped_pods() == (*PODS, first))
        second = rotate_key_and_replace_node_agent(namespace, first)
    namespace.wait("Prometheus scrapes the new agent", lambda: namespace.scraped_pods() == (*PODS, second))

    # The kubelet restarts a container in the same pod, as after a failed liveness probe. The agent has left by then.
    ids = namespace.live_members(second)
    namespace.run(f"kubectl exec {second} -- sh -c 'kill 1'")
    namespace.run(
        f"kubectl wait pod/{second} --timeout=2m --for=jsonpath={{.status.containerStatuses[0].restartCount}}=1"
    )
    assert namespace.wait_for_cluster((*PODS, second)) == ids
    namespace.wait_for_workers()

    # A replica that stops deregisters, so it leaves no critical instance behind.
    namespace.run("kubectl scale deployment/worker --replicas=1")
    namespace.wait("one replica is left", lambda: len(namespace.get("pods --selector app=worker")) == 1)
    assert len(namespace.shoal(second, "services worker")) == 1


def rotate_key_and_replace_node_agent(namespace, old):
    """A new agent starts before the secret has the new key, so the old one must keep serving. Return its successor."""
    rotate, update_secret, _ = guide("Rotate the key in Kubernetes")
    *_, restart = guide("Update the pods")
    namespace.wait("shoal-0 can rotate the key", lambda: age_s(namespace, "shoal-0") > 75)
    with namespace.forwarded() as run:
        run(rotate)
    namespace.run(restart.splitlines()[0])
    namespace.wait("a second agent starts", lambda: len(namespace.node_agents()) == 2)
    (rejected,) = set(namespace.node_agents()) - {old}
    logs = f"kubectl logs {rejected}"
    namespace.wait("the log says what to do", lambda: "delete its pod" in namespace.shell.attempt(logs).stdout)
    assert namespace.ready_pods() & {old, rejected} == {old}

    namespace.run(update_secret + restart)
    new = namespace.wait_for_node_agent()
    assert new not in (old, rejected)
    return new


def age_s(namespace, pod):
    created_at = datetime.fromisoformat(namespace.get("pods")[pod]["metadata"]["creationTimestamp"])
    return time.time() - created_at.timestamp()


def test_taint_lets_kubernetes_replace_the_pod_of_a_dead_node(namespace):
    """The dead node is an object without a kubelet, and the StatefulSet adopts a pod that is bound to it."""
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "dead"}, "spec": {"unschedulable": True}}
    pod = {"apiVersion": "v1", "kind": "Pod"} | pod_template()
    pod["metadata"]["name"] = "shoal-2"
    pod["spec"]["nodeName"] = "dead"
    pod["spec"]["volumes"].append({"name": "data", "persistentVolumeClaim": {"claimName": "data-shoal-2"}})
    namespace.apply(node)
    try:
        namespace.apply(pod)
        install_until(namespace, "kubectl rollout")
        namespace.wait_for_cluster(PODS[:2])
        namespace.run("kubectl wait node/dead --for=condition=Ready=Unknown --timeout=3m")
        assert namespace.get("pods")["shoal-2"]["spec"]["nodeName"] == "dead"

        (taint,) = guide("When a node is lost")
        namespace.run(f"NODE=dead\n{taint}")
        namespace.wait_for_cluster()
        namespace.run(f"NODE=dead\n{taint.strip()}-")
    finally:
        namespace.run("kubectl delete node dead")


def rotate_key_and_replace_volume(namespace, ids):
    """The volume is lost at the worst time, before the secret has the new key."""
    rotate, update_secret, delete_pod = guide("Rotate the key in Kubernetes")
    with namespace.forwarded() as run:
        run(rotate)
    namespace.run(*guide("Replace a volume"))
    logs = "kubectl logs shoal-2"
    namespace.wait("the log says what to do", lambda: "delete its pod" in namespace.shell.attempt(logs).stdout)
    assert "shoal-2" not in namespace.ready_pods()
    namespace.run(update_secret + delete_pod)
    new_ids = namespace.wait_for_cluster()
    assert [pod for pod in PODS if new_ids[pod] != ids[pod]] == ["shoal-2"]


def scale_down_and_up(namespace):
    ids = namespace.live_members("shoal-0")
    down, up = guide("Scale down")
    namespace.run(down)
    namespace.wait_for_cluster(PODS[:2])
    namespace.run(up)
    assert namespace.wait_for_cluster() == ids


def test_pods_get_no_clients_while_a_policy_blocks_gossip(namespace):
    policy = read_yaml(KUBERNETES / "networkpolicy.yaml")
    policy["spec"]["ingress"] = [{"ports": [{"port": 4646, "protocol": "TCP"}]}]
    namespace.apply(policy)
    install_until(namespace, "kubectl rollout")
    namespace.wait("the pods run", lambda: all(map(namespace.live_members, PODS)))
    for pod in PODS:
        others = [f"{namespace.address_of(other)}:7946" for other in PODS if other != pod]

        def names_the_others(pod=pod, others=others):
            findings = str(namespace.shoal(pod, "status")["findings"])
            return all(address in findings for address in others)

        namespace.wait(f"the status of {pod} names the other pods", names_the_others)
    time.sleep(DNS_CACHE_S)
    assert namespace.ready_pods() == set()

    namespace.run(*guide("Restrict access"))
    namespace.wait_for_cluster()


def test_renamed_overlay_grows_from_one_replica(namespace):
    install_until(namespace, "kubectl apply --kustomize")
    _, issue_certificate, _ = guide("Kubernetes")
    names = "{a-shoal-http-z,a-shoal-register-z,a-shoal-node-z,a-shoal-z-0.a-shoal-z}"
    namespace.run(issue_certificate.replace("{shoal,shoal-http,shoal-register,shoal-node}", names))

    def health(host):
        command = f"cat > /tmp/ca.pem; shoal health --ca-file /tmp/ca.pem --http https://{host}:4646"
        return f"kubectl exec --stdin a-shoal-z-1 -- sh -c '{command}' < shoal-ca.pem"

    overlay = "{resources: [../deploy/kubernetes], namePrefix: a-, nameSuffix: -z, replicas: [{name: shoal, count: 1}]}"
    namespace.run("mkdir overlay; cat > overlay/kustomization.yaml; kubectl apply --kustomize overlay", overlay)
    namespace.wait_for_cluster(["a-shoal-z-0"])
    namespace.run("kubectl scale statefulset/a-shoal-z --replicas=2")
    namespace.wait_for_cluster(["a-shoal-z-0", "a-shoal-z-1"])
    for host in ("a-shoal-http-z", "a-shoal-register-z", "a-shoal-z-0.a-shoal-z"):
        namespace.run(health(host))

    overlay = overlay.replace("count: 1}]", "count: 2}], components: [../deploy/kubernetes/node-agents]")
    namespace.run("cat > overlay/kustomization.yaml; kubectl apply --kustomize overlay", overlay)
    namespace.run("kubectl rollout status daemonset/a-shoal-node-z")
    check = health("a-shoal-node-z")
    namespace.wait(
        "the renamed Service leads to the node's agent", lambda: not namespace.shell.attempt(check).returncode
    )


def test_pods_of_the_previous_release_upgrade_and_roll_back(namespace, released_source):
    install_previous_release(namespace, released_source)
    ids = namespace.wait_for_cluster()
    for deploy, tag in ((DEPLOY, "latest"), (released_source / "deploy", RELEASE)):
        update(namespace, deploy, tag)
        assert namespace.wait_for_cluster() == ids
        with namespace.forwarded() as run:
            assert "web" in run(f"{APP_TOKEN} shoal services")


def test_cluster_without_tls_turns_it_on_and_never_falls_back(namespace):
    create_ca, issue_certificate, install = guide("Kubernetes")
    namespace.run(re.sub(r"--from-literal=SHOAL_HTTP_TLS_\S+", "", install))
    ids = namespace.wait_for_cluster()

    # The capture must find the token that this cluster's clients expose.
    with namespace.capture() as traffic, namespace.forwarded() as run:
        run(f"export SHOAL_HTTP_ADDR=http://127.0.0.1:{FORWARDED_PORT} SHOAL_CA_FILE=\n{guide('Connect clients')[2]}")
        address = f"http://{namespace.address_of('shoal-1')}:{HTTP_PORT}"
        namespace.run(f"{APP_TOKEN} shoal members --http {address}")
    assert {flow.target_port for flow in traffic.leaks()} == {FORWARDED_PORT, HTTP_PORT}

    namespace.run(create_ca + issue_certificate + "".join(guide("Turn on TLS in an existing cluster")))
    assert namespace.wait_for_cluster() == ids
    namespace.start_app()
    namespace.run(f"kubectl exec app -- shoal members --http {HTTP_URL}")

    namespace.run("kubectl delete secret shoal-tls; kubectl delete pod shoal-2")
    logs = "kubectl logs shoal-2"
    namespace.wait("the log names the file", lambda: "/shoal-tls/tls.crt" in namespace.shell.attempt(logs).stdout)
    assert "shoal-2" not in namespace.ready_pods()


def install_previous_release(namespace, released_source):
    """Follow that release's guide, and register a service."""
    namespace.manual = Manual(commit_of(RELEASE))
    namespace.use_manifests(released_source / "deploy", RELEASE)
    namespace.install()
    namespace.wait_for_cluster()
    with namespace.forwarded() as run:
        run("shoal services register web --port 80")
        run(namespace.guide("Connect clients")[2])


def update(namespace, deploy, tag):
    namespace.use_manifests(deploy, tag)
    namespace.run(guide("Update the pods")[0])
    assert {pod["spec"]["containers"][0]["image"] for pod in namespace.get("pods").values()} == {f"shoal:{tag}"}
