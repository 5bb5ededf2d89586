"""Replays a Kubernetes cluster of three nodes with real agents. Each pod is a network namespace.

Every node has a pod of the StatefulSet, a replica that runs the guide's script, and optionally a pod of the DaemonSet.
The agents get their variables from the manifests. Host files stand in for the Services: a name resolves to the pods
that the manifest's selector and traffic policy give for a client's node.
"""

import os
import sys
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from shoal.simulations.processes.child import child_environ
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.network import NAMES, NamespaceNetwork, address_of, inside
from tests.deploy.manifest import is_selected, pod_environ, pod_template, read_kind
from tests.deploy.manual import client_recipe
from tests.support.polling import wait_until
from tests.support.programs import running

NODES = (0, 1, 2)
PODS_PER_NODE = 3
TIMEOUT_S = 90.0
FIXED = ("SHOAL_NAME", "SHOAL_HTTP", "SHOAL_KEY_FILE")
"""Variables whose values are flags here, because a test sends requests to each pod at its own address."""


@dataclass
class Pod:
    name: str
    node: int
    host: int
    """The pod's number in the network."""
    labels: dict[str, str] = field(default_factory=dict)
    agent: AgentProcess | None = None
    processes: ExitStack = field(default_factory=ExitStack)
    """Closing this kills the pod."""
    is_endpoint: bool = True

    @property
    def address(self):
        return address_of(self.host)


class Replay:
    """The pods of a cluster whose replicas send their requests to one Service."""

    def __init__(self, network, cluster, service):
        self.network = network
        self.cluster = cluster
        self.service = service
        self.pods = []
        self.dead_nodes = set()
        self._operator_key = str(cluster.directory / "operator.key")
        public_key = run_shoal("keys", "operator", self._operator_key).stdout.split()[-1]
        self._settings = {"SHOAL_CLUSTER_TOKENS": "true", "SHOAL_REVOCATION_OPERATOR_KEY": public_key}

    @property
    def live_agents(self):
        return [pod.agent for pod in self.pods if pod.agent and pod.node not in self.dead_nodes]

    def replicas_on(self, nodes):
        """Return the ID and the address of each replica on some nodes."""
        return {(pod.name, pod.address) for pod in self.pods if not pod.agent and pod.node in nodes}

    def start_agents(self, kind, prefix):
        pods = [self._add_pod(f"{prefix}-{node}", node) for node in NODES]
        for pod in pods:
            environ = pod_environ(pod.name, ip=pod.address, settings=self._settings, kind=kind)
            pod.labels = pod_template(kind)["metadata"]["labels"]
            pod.agent = agent = self.cluster.make(pod.name)
            agent.environ = {name: value for name, value in environ.items() if name not in FIXED}
            agent.launcher = self.network.launcher(pod.host)
            agent.ask_from = partial(inside, self.network.switch)
            agent.bind = "0.0.0.0:7946"
            agent.http_bind = f"{pod.address}:4646"
            pod.processes.callback(agent.kill)
        self._publish_endpoints()
        for pod in pods:
            pod.agent.spawn()
        for pod in pods:
            pod.agent.wait_listening()
        wait_until("the agents are ready", lambda: all(map(is_ready, self.live_agents)), TIMEOUT_S)
        self.cluster.wait_all_alive(TIMEOUT_S)

    def start_replicas(self):
        options = ("--cluster", "--operator-key", self._operator_key, "--name", "app", "--scope", "service:write")
        token = self.cluster.seed.shoal("token", "create", *options).stdout.strip()
        pods = [self._add_pod(f"worker-{node}", node) for node in NODES]
        self._publish_endpoints()
        directory = self.cluster.directory
        shared = {name: value for name, value in child_environ().items() if not name.startswith("SHOAL_")}
        shared |= {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "TMPDIR": str(directory)}
        for pod in pods:
            environ = shared | {"SHOAL_TOKEN": token, "HOSTNAME": pod.name, "POD_IP": pod.address}
            command = (*self.network.launcher(pod.host), "sh", "-c", client_recipe(self.service, "http"))
            log = directory / f"{pod.name}.log"
            pod.processes.enter_context(running(command, log=log, env=environ, start_new_session=True))

    def cut_power(self, *nodes):
        """Silence some nodes, and kill their pods. The Services keep those pods until `remove_endpoints`."""
        self.dead_nodes.update(nodes)
        pods = [pod for pod in self.pods if pod.node in nodes]
        self.network.split([pod.host for pod in pods])
        for pod in pods:
            pod.processes.close()

    def remove_endpoints(self):
        """Take the pods of dead nodes out of the Services."""
        for pod in self.pods:
            pod.is_endpoint = pod.node not in self.dead_nodes
        self._publish_endpoints()

    def _add_pod(self, name, node):
        self.pods.append(Pod(name, node, host=len(self.pods) + 1))
        return self.pods[-1]

    def _endpoints(self, service, node):
        """Return the pods to which a Service leads the clients on a node."""
        spec = read_kind("Service", service)["spec"]
        selector = {"matchLabels": spec["selector"]}
        pods = [pod for pod in self.pods if pod.is_endpoint and is_selected(selector, pod.labels)]
        if spec.get("internalTrafficPolicy") == "Local":
            pods = [pod for pod in pods if pod.node == node]
        if spec.get("clusterIP") == "None":
            return pods
        # kube-proxy picks at random. In the worst case, it picks the same pod for every client.
        return pods[:1]

    def _publish_endpoints(self):
        for client in self.pods:
            lines = ["127.0.0.1 localhost\n"]
            for service in (pod_environ("shoal-0")["SHOAL_JOIN"], self.service):
                lines += [f"{pod.address} {service}\n" for pod in self._endpoints(service, client.node)]
            folder = NAMES / self.network.hosts[client.host - 1]
            folder.mkdir(parents=True, exist_ok=True)
            (folder / "hosts").write_text("".join(lines))


def is_ready(agent):
    return agent.ask("GET", "/readyz").status == 200


@contextmanager
def open_replay(directory, service):
    """Yield a cluster without pods, and remove every trace of it afterward."""
    with ExitStack() as stack:
        network = NamespaceNetwork(len(NODES) * PODS_PER_NODE)
        stack.callback(network.take_down)
        network.use_static_arp()
        cluster = Cluster(directory, options=())
        stack.callback(cluster.take_down)
        replay = Replay(network, cluster, service)
        try:
            yield replay
        finally:
            for pod in replay.pods:
                pod.processes.close()
