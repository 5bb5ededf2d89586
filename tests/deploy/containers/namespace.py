"""An operator who follows the Kubernetes guide in one namespace."""

import base64
import json
import shutil
from collections import Counter
from contextlib import contextmanager
from dataclasses import replace

import yaml

from tests.deploy.capture import BEYOND_LOOPBACK
from tests.deploy.containers.sandbox import HERE
from tests.deploy.manifest import DEPLOY, NODE_AGENT, pod_container, pod_template
from tests.deploy.manual import Manual, client_recipe
from tests.support.polling import wait_until

PODS = ("shoal-0", "shoal-1", "shoal-2")
REPLICAS = 2
TIMEOUT_S = 180.0
HTTP_PORT = 4646
FORWARDED_PORT = 14646


def guide(heading):
    return Manual().blocks("deploy/README.md", heading)


class Namespace:
    """A namespace with the `restricted` Pod Security level, and a working directory with a copy of deploy/."""

    def __init__(self, sandbox, name):
        self.name = name
        self.manual = Manual()
        """The release whose guide the operator and the clients follow."""
        self.directory = sandbox.directory / name
        self.use_manifests(DEPLOY)
        config = shutil.copy(sandbox.directory / ".kube/config", self.directory)
        self.shell = replace(sandbox, cwd=self.directory, environ=sandbox.environ | {"KUBECONFIG": str(config)})
        self.run = self.shell.run
        self.run(f"""
            kubectl create namespace {name}
            kubectl label namespace {name} pod-security.kubernetes.io/enforce=restricted
            kubectl config set-context --current --namespace {name}
            kubectl wait --for=create serviceaccount/default
        """)

    def guide(self, heading, language="sh"):
        return self.manual.blocks("deploy/README.md", heading, language)

    def install(self):
        self.run("".join(self.guide("Kubernetes")))

    def use_manifests(self, deploy, tag="latest"):
        shutil.copytree(deploy, self.directory / "deploy", dirs_exist_ok=True)
        with (self.directory / "deploy/kubernetes/kustomization.yaml").open("a") as file:
            file.write(f"images: [{{name: shoal, newTag: {tag}}}]\n")

    def get(self, kinds):
        listed = json.loads(self.run(f"kubectl get {kinds} --output json"))["items"]
        return {one["metadata"]["name"]: one for one in listed}

    def apply(self, document):
        self.run("kubectl apply --filename -", json.dumps(document))

    def ready_pods(self):
        return {name for name, pod in self.get("pods").items() if _is_ready(pod)}

    def node_agents(self):
        """Return the names of the DaemonSet's pods, including any that are stopping."""
        return tuple(self.get(f"pods --selector app.kubernetes.io/name={NODE_AGENT}"))

    def endpoints(self, service):
        """Return the names of the pods that a Service selects."""
        slices = self.get(f"endpointslices --selector kubernetes.io/service-name={service}").values()
        return {endpoint["targetRef"]["name"] for one in slices for endpoint in one["endpoints"] or ()}

    def address_of(self, pod):
        return self.get("pods")[pod]["status"]["podIP"]

    def shoal(self, pod, arguments):
        """Return the JSON that a command prints in a pod, or an empty dictionary if the pod is not running."""
        return json.loads(self.shell.attempt(f"kubectl exec {pod} -- shoal {arguments} --json").stdout or "{}")

    def live_members(self, pod):
        members = self.shoal(pod, "members")
        return {one["name"]: one["id"] for one in members if one["status"] == "alive"}

    def wait_for_node_agent(self):
        """Wait until the only node has one agent, which has formed a cluster with the seeds. Return its name."""
        self.wait("the node has one agent", lambda: len(self.node_agents()) == 1)
        (name,) = self.node_agents()
        self.wait_for_cluster((*PODS, name))
        return name

    def wait_for_cluster(self, pods=PODS):
        """Wait until the pods are ready and healthy, and list exactly each other. Return their IDs by name."""
        self.wait("the pods are ready", lambda: self.ready_pods() >= set(pods))
        for pod in pods:
            self.wait(f"{pod} lists {pods}", lambda pod=pod: set(self.live_members(pod)) == set(pods))
        self.wait("the cluster is healthy", lambda: self.shoal(pods[0], "status").get("verdict") == "healthy")
        return self.live_members(pods[0])

    def wait(self, what, condition):
        try:
            wait_until(what, condition, TIMEOUT_S, poll_max_s=2.0)
        except Exception as error:
            report = "kubectl get pods -o wide; kubectl logs --prefix --tail 15 -l app.kubernetes.io/name"
            error.add_note(self.shell.attempt(report).stdout)
            raise

    @contextmanager
    def forwarded(self):
        """Forward a port as the guide does, and yield a function that runs commands with the guide's variables."""
        forward, exports, *_ = self.guide("Connect clients")
        log = self.directory / "forward.log"
        with self.shell.background(forward, log):
            self.wait("the port is forwarded", lambda: "Forwarding" in log.read_text())
            yield lambda script: self.run(exports + script)

    def capture(self):
        """Record the pod network and the forwarded port. The control plane's own loopback traffic has the secrets."""
        return self.shell.capture(f"({BEYOND_LOOPBACK}) or port {FORWARDED_PORT}")

    def tokens(self):
        """Return the tokens that the guide has created or used."""
        secrets = self.get("secrets")
        stored = (secrets["shoal-app"]["data"]["SHOAL_TOKEN"], secrets["shoal-monitoring"]["data"]["shoal.token"])
        admin = self.run("kubectl exec shoal-0 -- cat /data/shoal/admin.token")
        return [admin, *(base64.b64decode(one).decode() for one in stored)]

    def client_addresses(self):
        """Return the addresses from which tokens are sent: the clients' pods, and the operator's machine."""
        pods = self.get("pods --selector shoal-client=true").values()
        return {pod["status"]["podIP"] for pod in pods} | {"127.0.0.1"}

    def start_app(self):
        """Start the pod `app`, an idle client."""
        template = _client_template("app", ["sleep", "infinity"], grace_s=1)
        self.apply({"apiVersion": "v1", "kind": "Pod"} | template)
        self.wait("the app runs", lambda: "app" in self.ready_pods())

    def start_workers(self, service):
        """Start the Deployment `worker`, whose replicas run the guide's script against a Service."""
        template = _client_template("worker", ["sh", "-c", client_recipe(service)], grace_s=30)
        spec = {"replicas": REPLICAS, "selector": {"matchLabels": {"app": "worker"}}, "template": template}
        self.apply({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "worker"}, "spec": spec})
        self.run("kubectl rollout status deployment/worker")
        self.wait_for_workers()

    def wait_for_workers(self):
        """Wait until every seed lists each replica as passing, under its pod's name and address, and no other."""

        def is_listed(seed):
            pods = self.get("pods --selector app=worker")
            wanted = {(name, pod["status"].get("podIP")) for name, pod in pods.items()}
            return {(one["id"], one["address"]) for one in self.shoal(seed, "services worker --passing")} == wanted

        self.wait("the workers are listed", lambda: all(map(is_listed, PODS)))

    @contextmanager
    def every_lookup_passing(self, lookup_url, replicas=REPLICAS, heartbeat_url=""):
        """Run `client.py` in the pod `app` for the duration of a block, and check that no lookup lacked a replica."""
        arguments = f"{lookup_url} {replicas} {heartbeat_url}"
        command = f"kubectl exec --stdin app -- python3 -u - {arguments} < '{HERE}/client.py'"
        log = self.directory / "client.log"
        with self.shell.background(command, log) as client:
            self.wait("the client polls", log.read_text)
            yield
            assert client.poll() is None
        lookups = Counter(log.read_text().splitlines())
        print("lookups:", lookups)  # noqa: T201
        assert list(lookups) == ["ok"]

    def scraped_pods(self):
        """Return the names of the pods that Prometheus scrapes successfully."""
        (prometheus,) = (name for name in self.get("pods") if name.startswith("shoal-prometheus"))
        response = self.run(f"curl --silent --fail http://{self.address_of(prometheus)}:9090/api/v1/targets")
        targets = json.loads(response)["data"]["activeTargets"]
        return tuple(sorted(one["labels"]["node"] for one in targets if one["health"] == "up"))


def _client_template(name, command, grace_s):
    """Return a pod that has what the guide asks of a client."""
    (snippet,) = Manual().blocks("deploy/README.md", "Connect clients", "yaml")
    documented = yaml.safe_load(snippet)
    (client,) = documented["containers"]
    container = client | {
        "name": name,
        "image": "shoal",
        "imagePullPolicy": "Never",
        "command": command,
        "env": [*client["env"], {"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        "volumeMounts": [*client["volumeMounts"], {"name": "scratch", "mountPath": "/tmp"}],
        # Without a request, a busy machine starves the pod until its heartbeats miss their TTL.
        "resources": {"requests": {"cpu": "250m"}},
        "securityContext": pod_container()["securityContext"],
    }
    spec = {
        "containers": [container],
        "volumes": [*documented["volumes"], {"name": "scratch", "emptyDir": {}}],
        "securityContext": pod_template()["spec"]["securityContext"],
        "terminationGracePeriodSeconds": grace_s,
    }
    return {"metadata": {"name": name, "labels": {"app": name, "shoal-client": "true"}}, "spec": spec}


def _is_ready(pod):
    conditions = {one["type"]: one["status"] for one in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
