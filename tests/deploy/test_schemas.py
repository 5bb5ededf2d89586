"""The upstream schemas are unmodified, and strict enough to find errors."""

import hashlib
import re
from collections.abc import Callable
from typing import Any

import pytest

from tests.deploy.manifest import COMPONENT, DEPLOY, SCHEMAS, find_errors, read_kind, read_objects, read_yaml

LISTED = dict(re.findall(r"^\| (\S+\.json) \| ([0-9a-f]{64}) \|", (SCHEMAS / "README.md").read_text(), re.MULTILINE))


def test_schemas_match_their_documented_digests() -> None:
    assert {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in SCHEMAS.glob("*.json")} == LISTED


def test_compose_file_follows_the_specification() -> None:
    document = read_yaml(DEPLOY / "compose.yaml")
    assert find_errors("compose-spec.json", document) == []
    document["services"]["n1"]["volume"] = []
    assert find_errors("compose-spec.json", document)


BREAKS: dict[str, tuple[str, Callable[[dict[str, Any]], object]]] = {
    "misspelt": ("StatefulSet", lambda spec: spec.update(podManagmentPolicy="Parallel")),
    "misplaced": ("Service", lambda spec: spec.update(replicas=3)),
    "wrong type": ("PodDisruptionBudget", lambda spec: spec.update(selector="shoal")),
    "deep": ("StatefulSet", lambda spec: spec["template"]["spec"]["containers"][0]["livenessProbe"].update(httpget={})),
}


@pytest.mark.parametrize("kind", ["StatefulSet", "Service", "PodDisruptionBudget"])
def test_objects_match_the_kubernetes_schema(kind: str) -> None:
    assert find_errors("kubernetes.json", read_kind(kind)) == []


def test_objects_of_the_component_match_the_kubernetes_schema() -> None:
    errors = {one["kind"]: find_errors("kubernetes.json", one) for one in read_objects(COMPONENT)}
    assert errors == {"DaemonSet": [], "Service": []}


@pytest.mark.parametrize(("kind", "change"), BREAKS.values(), ids=BREAKS)
def test_schema_rejects_misspelled_misplaced_and_invalid_fields(
    kind: str, change: Callable[[dict[str, Any]], object]
) -> None:
    document = read_kind(kind)
    change(document["spec"])
    assert find_errors("kubernetes.json", document)
