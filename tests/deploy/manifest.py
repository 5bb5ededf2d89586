"""Loads the YAML files in deploy/ and validates them against upstream schemas."""

import json
import re
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any

import jsonschema_rs
import yaml

from tests.support import ROOT

DEPLOY = ROOT / "deploy"
SCHEMAS = Path(__file__).parent / "schemas"
KUBERNETES = DEPLOY / "kubernetes"
COMPONENT = KUBERNETES / "node-agents"
SETTINGS = "shoal-settings"
NODE_AGENT = "shoal-node"
"""The name of the component's DaemonSet, and of its Service."""
WORKLOADS = {"StatefulSet": "shoal", "DaemonSet": NODE_AGENT}


def read_yaml(file: Path) -> Any:
    """Read a file with one document."""
    return yaml.load(file.read_text(), getattr(yaml, "CSafeLoader", yaml.SafeLoader))


def find_errors(schema_name: str, document: Any) -> list[str]:
    """Return what a schema refuses in a document, each with its place."""
    # The validator bundles draft 7 under its http URL, and would download the https one.
    text = (SCHEMAS / schema_name).read_text()
    text = text.replace("https://json-schema.org/draft-07", "http://json-schema.org/draft-07")
    validator = jsonschema_rs.validator_for(json.loads(text))
    return [f"{'/'.join(map(str, error.instance_path))}: {error.message}" for error in validator.iter_errors(document)]


def read_objects(folder: Path) -> Iterator[dict[str, Any]]:
    """Yield the objects that the base or the component lists."""
    for file in read_yaml(folder / "kustomization.yaml")["resources"]:
        yield read_yaml(folder / file)


def read_kind(kind: str, name: str = "shoal") -> dict[str, Any]:
    """Return an object of deploy/kubernetes or of its component."""
    objects = chain(read_objects(KUBERNETES), read_objects(COMPONENT))
    return next(one for one in objects if (one["kind"], one["metadata"]["name"]) == (kind, name))


def pod_template(kind: str = "StatefulSet") -> dict[str, Any]:
    """Return the pod template of the StatefulSet or the DaemonSet."""
    return dict(read_kind(kind, WORKLOADS[kind])["spec"]["template"])


def pod_container(kind: str = "StatefulSet") -> dict[str, Any]:
    """Return the container of the StatefulSet's or the DaemonSet's pods."""
    (container,) = pod_template(kind)["spec"]["containers"]
    return dict(container)


def pause_s(kind: str) -> int:
    """Return how long a pod keeps serving after Kubernetes has begun to stop it."""
    _, seconds = pod_container(kind)["lifecycle"]["preStop"]["exec"]["command"]
    return int(seconds)


def is_selected(selector: dict[str, Any], labels: dict[str, str]) -> bool:
    """Return whether a label selector matches. Of the operators of `matchExpressions`, only `In` is supported."""
    expressions = selector.get("matchExpressions", ())
    assert all(one["operator"] == "In" for one in expressions)
    has_labels = selector.get("matchLabels", {}).items() <= labels.items()
    return has_labels and all(labels.get(one["key"]) in one["values"] for one in expressions)


def pod_environ(
    name: str,
    namespace: str = "default",
    ip: str = "127.0.0.1",
    settings: dict[str, str] | None = None,
    kind: str = "StatefulSet",
) -> dict[str, str]:
    """Return the variables of a pod's container, given the data of the operator's ConfigMap `shoal-settings`.

    The kubelet copies the sources of `envFrom` in order and without expansion, and then applies `env` in order. The
    last value of a variable wins. In `env`, `$(NAME)` is the value so far, and stays as written if there is none.
    """
    fields = {"metadata.name": name, "metadata.namespace": namespace, "status.podIP": ip}
    for key, value in pod_template(kind)["metadata"]["annotations"].items():
        fields[f"metadata.annotations['{key}']"] = value
    container = pod_container(kind)
    environ: dict[str, str] = {}
    for source in container["envFrom"]:
        config_map = source["configMapRef"]["name"]
        if config_map == SETTINGS:
            environ |= settings or {}
        else:
            environ |= read_kind("ConfigMap", config_map)["data"]
    for each in container["env"]:
        if "value" in each:
            environ[each["name"]] = re.sub(r"\$\((\w+)\)", lambda found: environ.get(found[1], found[0]), each["value"])
        else:
            environ[each["name"]] = fields[each["valueFrom"]["fieldRef"]["fieldPath"]]
    return environ
