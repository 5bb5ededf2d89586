"""An operator who follows the Kubernetes guide in one namespace."""

import json
import shutil
from contextlib import contextmanager
from dataclasses import replace

from tests.deploy.containers.sandbox import HERE
from tests.deploy.manifest import DEPLOY, pod_container, read_kind
from tests.deploy.manual import Manual
from tests.support.polling import wait_until

PODS = ("shoal-0", "shoal-1", "shoal-2")
TIMEOUT_S = 180.0


def guide(heading):
    return Manual().blocks("deploy/README.md", heading)


class Namespace:
    """A namespace with the `restricted` Pod Security level, and a working directory with a copy of deploy/."""

    def __init__(self, sandbox, name):
        self.name = name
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

    def address_of(self, pod):
        return self.get("pods")[pod]["status"]["podIP"]

    def environ_of(self, pod):
        """Return the variables of a pod's container."""
        entries = self.run(f"kubectl exec {pod} -- env --null").split("\0")
        return dict(entry.split("=", 1) for entry in entries if entry)

    def shoal(self, pod, arguments):
        """Return the JSON that a command prints in a pod, or an empty dictionary if the pod is not running."""
        return json.loads(self.shell.attempt(f"kubectl exec {pod} -- shoal {arguments} --json").stdout or "{}")

    def live_members(self, pod):
        members = self.shoal(pod, "members")
        return {one["name"]: one["id"] for one in members if one["status"] == "alive"}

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
            report = "kubectl get pods -o wide; kubectl logs --prefix --tail 15 -l app.kubernetes.io/name=shoal"
            error.add_note(self.shell.attempt(report).stdout)
            raise

    @contextmanager
    def forwarded(self):
        """Forward a port as the guide does, and yield a function that runs commands with the guide's variables."""
        forward, exports, *_ = guide("Connect clients")
        log = self.directory / "forward.log"
        with self.shell.background(forward, log):
            self.wait("the port is forwarded", lambda: "Forwarding" in log.read_text())
            yield lambda script: self.run(exports + script)

    def start_app(self):
        """Start the pod `app`, which has the label and the secret that the guide gives clients."""
        container = {
            "name": "app",
            "image": "shoal",
            "imagePullPolicy": "Never",
            "command": ["sleep", "infinity"],
            "envFrom": [{"secretRef": {"name": "shoal-app"}}],
            "securityContext": pod_container()["securityContext"],
        }
        spec = {
            "containers": [container],
            "securityContext": read_kind("StatefulSet")["spec"]["template"]["spec"]["securityContext"],
            "terminationGracePeriodSeconds": 1,
        }
        metadata = {"name": "app", "labels": {"shoal-client": "true"}}
        self.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
        self.wait("the app runs", lambda: "app" in self.ready_pods())

    def poll_from_app(self, lookup_url, heartbeat_url, log):
        """Run `client.py` in the pod `app` for the duration of a block."""
        command = f"kubectl exec --stdin app -- python3 -u - {lookup_url} {heartbeat_url} < '{HERE}/client.py'"
        return self.shell.background(command, log)

    def scraped_pods(self):
        """Return the names of the pods that Prometheus scrapes successfully."""
        (prometheus,) = (name for name in self.get("pods") if name.startswith("shoal-prometheus"))
        response = self.run(f"curl --silent --fail http://{self.address_of(prometheus)}:9090/api/v1/targets")
        targets = json.loads(response)["data"]["activeTargets"]
        return tuple(sorted(one["labels"]["node"] for one in targets if one["health"] == "up"))


def _is_ready(pod):
    conditions = {one["type"]: one["status"] for one in pod["status"].get("conditions", ())}
    return conditions.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]
