"""The Kubernetes guide's own commands, under a real kubelet."""

import json
import re
import time
from collections import Counter
from itertools import count

import pytest

from shoal.benchmarks.release import commit_of, releases_since
from tests.deploy.containers import programs
from tests.deploy.containers.images import BASE
from tests.deploy.containers.namespace import PODS, Namespace, guide
from tests.deploy.containers.sandbox import open_sandbox
from tests.deploy.manifest import DEPLOY, KUBERNETES, SETTINGS, pod_environ, read_yaml
from tests.support.environment import export

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

OLD_VERSIONS = releases_since("0.7.0")
DNS_CACHE_S = 30
NUMBERS = count(1)


@pytest.fixture(scope="module")
def old_sources(tmp_path_factory):
    return {version: export(commit_of(version), tmp_path_factory.mktemp("old")) for version in OLD_VERSIONS}


@pytest.fixture(scope="module")
def kubernetes(runtimes, builder, old_sources):
    pause = "localhost/pause:latest"
    prometheus = read_yaml(KUBERNETES / "prometheus.yaml")["spec"]["template"]["spec"]["containers"][0]["image"]
    builder.assemble(pause, BASE, {}, ["sleep", "infinity"])
    builder.assemble(prometheus, BASE, {programs.DIRECTORY / "usr/bin/prometheus": "/usr/bin/"}, ["prometheus"])
    images = [pause, prometheus, "shoal:latest"]
    for version, source in old_sources.items():
        builder.build(source, f"shoal:{version}")
        images.append(f"shoal:{version}")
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
    (install,) = guide("Kubernetes")
    namespace.run(install[: install.index(command)])


def test_guide_from_install_to_uninstall(namespace):
    namespace.run(*guide("Kubernetes"))
    ids = namespace.wait_for_cluster()
    namespace.run(*guide("Restrict access"))

    _, _, create_token, example = guide("Connect clients")
    with namespace.forwarded() as run:
        run(create_token)
        run(*guide("Monitor the pods"))
    namespace.start_app()
    namespace.wait("Prometheus scrapes every pod", lambda: namespace.scraped_pods() == PODS)
    assert "worker" in namespace.run("kubectl exec --stdin app -- sh -e", example)

    _, heartbeat_url, lookup_url = re.findall(r"--http (\S+)", example)
    log = namespace.directory / "client.log"
    with namespace.poll_from_app(lookup_url, heartbeat_url, log) as client:
        namespace.wait("the client polls", log.read_text)
        namespace.run("".join(guide("Update the pods")))
        time.sleep(2 * DNS_CACHE_S)  # a TTL would expire in this time, and a rotation needs it
        assert namespace.wait_for_cluster() == ids
        rotate_key_and_replace_volume(namespace, ids)
        scale_down_and_up(namespace)
        assert client.poll() is None
    lookups = Counter(log.read_text().splitlines())
    print("lookups:", lookups)  # noqa: T201
    assert list(lookups) == ["ok"]

    ids = namespace.wait_for_cluster()
    # kubectl waits for one pod after another, and would wait forever for one that has already been replaced.
    namespace.run(f"kubectl delete pod --wait=false {' '.join(PODS)}")
    assert namespace.wait_for_cluster() == ids
    namespace.wait("Prometheus scrapes the new pods", lambda: namespace.scraped_pods() == PODS)

    namespace.run("kubectl label pod app shoal-client-")
    lookup = f"kubectl exec app -- shoal services --http {lookup_url}"
    namespace.wait("the policy shuts the app out", lambda: namespace.shell.attempt(lookup).returncode)

    namespace.run(*guide("Uninstall"))
    kinds = "all,secrets,configmaps,persistentvolumeclaims,networkpolicies,poddisruptionbudgets"
    namespace.wait("nothing is left", lambda: set(namespace.get(kinds)) == {"app", "kube-root-ca.crt"})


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
    install_until(namespace, "kubectl apply")
    overlay = "{resources: [../deploy/kubernetes], namePrefix: a-, nameSuffix: -z, replicas: [{name: shoal, count: 1}]}"
    namespace.run("mkdir overlay; cat > overlay/kustomization.yaml; kubectl apply --kustomize overlay", overlay)
    namespace.wait_for_cluster(["a-shoal-z-0"])
    namespace.run("kubectl scale statefulset/a-shoal-z --replicas=2")
    namespace.wait_for_cluster(["a-shoal-z-0", "a-shoal-z-1"])
    for host in ("a-shoal-http-z", "a-shoal-register-z", "a-shoal-z-0.a-shoal-z"):
        namespace.run(f"kubectl exec a-shoal-z-1 -- shoal health --http http://{host}:4646")


@pytest.mark.parametrize("version", OLD_VERSIONS)
def test_pods_of_an_older_release_upgrade_in_place(namespace, old_sources, version):
    namespace.use_manifests(old_sources[version] / "deploy", version)
    namespace.run(*guide("Kubernetes"))
    ids = namespace.wait_for_cluster()
    with namespace.forwarded() as run:
        run("shoal services register web --port 80")
        run(guide("Connect clients")[2])

    namespace.use_manifests(DEPLOY)
    namespace.run(guide("Update the pods")[0])
    assert namespace.wait_for_cluster() == ids
    assert {pod["spec"]["containers"][0]["image"] for pod in namespace.get("pods").values()} == {"shoal:latest"}
    namespace.start_app()
    assert "web" in namespace.run("kubectl exec app -- shoal services --http http://shoal-http:4646")


def test_settings_that_0_8_0_ignored_take_effect_in_an_upgrade(namespace, old_sources):
    namespace.use_manifests(old_sources["0.8.0"] / "deploy", "0.8.0")
    install_until(namespace, "kubectl apply")
    overrides = {"SHOAL_JOIN": f"shoal.{namespace.name}.svc.cluster.local", "SHOAL_STOP_GRACE": "90s"}
    patch = {"data": overrides | {"SHOAL_HTTP_ALLOWED_HOSTS": "shoal.example.com"}}
    namespace.run(f"kubectl patch configmap {SETTINGS} --patch-file /dev/stdin", json.dumps(patch))
    settings = namespace.get("configmaps")[SETTINGS]
    apply = guide("Update the pods")[0]
    namespace.run(apply)
    ids = namespace.wait_for_cluster()
    assert not overrides.items() & namespace.environ_of("shoal-0").items()

    _, _, create_token, example = guide("Connect clients")
    with namespace.forwarded() as run:
        run(create_token)
    namespace.start_app()
    namespace.run("kubectl exec --stdin app -- sh -e", example)
    _, heartbeat_url, lookup_url = re.findall(r"--http (\S+)", example)
    log = namespace.directory / "client.log"
    with namespace.poll_from_app(lookup_url, heartbeat_url, log) as client:
        namespace.wait("the client polls", log.read_text)
        namespace.use_manifests(DEPLOY)
        namespace.run(apply)
        assert namespace.wait_for_cluster() == ids
        assert client.poll() is None
    assert set(log.read_text().splitlines()) == {"ok"}

    assert namespace.get("configmaps")[SETTINGS] == settings
    for pod in PODS:
        address = namespace.address_of(pod)
        expected = pod_environ(pod, namespace.name, address, settings["data"]) | overrides
        assert expected.items() <= namespace.environ_of(pod).items()
        namespace.run(f"curl --silent --fail --header 'Host: shoal.example.com' http://{address}:4646/livez")
    assert overrides["SHOAL_JOIN"] in namespace.run(*guide("Change settings"))
