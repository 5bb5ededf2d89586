"""Runs inside the sandbox in place of two controllers: a volume provisioner, and a plugin that enforces NetworkPolicy.

The second understands ingress rules with `matchLabels`, the operator `In` and numbered ports, and raises an
error for anything else.
"""

import json
import subprocess
import sys
import time
from pathlib import Path
from urllib.request import Request, urlopen

POLL_S = 0.3
LIFETIME_S = 5_400


def call(path, body=None):
    data = body and json.dumps(body).encode()
    with urlopen(Request(sys.argv[1] + path, data, {"Content-Type": "application/json"}), timeout=60) as response:
        return json.load(response)


def provision(claim):
    """Create a `local` volume that looks like a fresh ext4 disk. The kubelet would apply no fsGroup to a hostPath."""
    metadata = claim["metadata"]
    folder = Path("/var/lib/volumes", metadata["uid"])
    if folder.exists():
        return
    (folder / "lost+found").mkdir(mode=0o700, parents=True)
    any_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    spec = {
        "capacity": claim["spec"]["resources"]["requests"],
        "accessModes": claim["spec"]["accessModes"],
        "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
        "local": {"path": str(folder)},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [any_node]}},
    }
    call("/api/v1/persistentvolumes", {"metadata": {"name": metadata["uid"]}, "spec": spec})


def is_selected(selector, labels):
    expressions = selector.get("matchExpressions", ())
    assert all(one["operator"] == "In" for one in expressions)
    has_labels = selector.get("matchLabels", {}).items() <= labels.items()
    return has_labels and all(labels.get(one["key"]) in one["values"] for one in expressions)


def select(pods, policy, selector):
    """Return the addresses of the pods that match one of a policy's selectors."""
    return [
        pod["status"]["podIP"]
        for pod in pods
        if pod["metadata"]["namespace"] == policy["metadata"]["namespace"]
        and is_selected(selector, pod["metadata"].get("labels", {}))
    ]


def allowed_traffic(pods, policy):
    """Yield the iptables matches for what a policy admits."""
    assert policy["spec"]["policyTypes"] == ["Ingress"]
    for rule in policy["spec"]["ingress"]:
        sources = [] if "from" in rule else ["0.0.0.0/0"]
        for peer in rule.get("from", ()):
            assert list(peer) == ["podSelector"]
            sources += select(pods, policy, peer["podSelector"])
        for source in sources:
            for port in rule["ports"]:
                yield f"-s {source} -p {port['protocol']} --dport {port['port']:d}"


def list_rules(pods, policies):
    """Yield the rules for packets between pods. As with a real plugin, a pod that is not known yet receives none."""
    if not policies:
        return
    yield "-m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"
    unrestricted = {pod["status"]["podIP"] for pod in pods}
    for policy in policies:
        for target in select(pods, policy, policy["spec"]["podSelector"]):
            unrestricted.discard(target)
            yield from (f"-d {target} {match} -j ACCEPT" for match in allowed_traffic(pods, policy))
    yield from (f"-d {target} -j ACCEPT" for target in sorted(unrestricted))
    yield "-j DROP"


def main():
    applied = []
    for _ in range(int(LIFETIME_S / POLL_S)):
        for claim in call("/api/v1/persistentvolumeclaims")["items"]:
            provision(claim)
        pods = [pod for pod in call("/api/v1/pods")["items"] if "podIP" in pod["status"]]
        rules = list(list_rules(pods, call("/apis/networking.k8s.io/v1/networkpolicies")["items"]))
        if rules != applied:
            # kube-proxy leaves this chain alone, and has replaced a Service's address by the time it runs.
            lines = ["*mangle", "-F FORWARD", *(f"-A FORWARD {rule}" for rule in rules), "COMMIT", ""]
            subprocess.run(["iptables-restore", "--wait", "--noflush"], input="\n".join(lines), text=True, check=True)
            applied = rules
        time.sleep(POLL_S)


if __name__ == "__main__":
    main()
