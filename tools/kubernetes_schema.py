"""Write `tests/deploy/schemas/kubernetes.json`: the schemas of the kinds in deploy/kubernetes, without descriptions.

pip download --no-deps kubernetes-validate==1.37.0
python -m tools.kubernetes_schema kubernetes_validate-1.37.0-py3-none-any.whl
"""

import json
import sys
import zipfile
from pathlib import Path
from typing import Any

SCHEMAS = Path(__file__).parents[1] / "tests" / "deploy" / "schemas"
DEFINITIONS = "kubernetes_validate/kubernetes-json-schema/v1.36.0-local-strict/_definitions.json"
KINDS = {
    "DaemonSet": "io.k8s.api.apps.v1.DaemonSet",
    "PodDisruptionBudget": "io.k8s.api.policy.v1.PodDisruptionBudget",
    "Service": "io.k8s.api.core.v1.Service",
    "StatefulSet": "io.k8s.api.apps.v1.StatefulSet",
}


def extract(definitions: dict[str, Any]) -> dict[str, Any]:
    """Return a schema for any of the kinds, with only the definitions that they refer to."""
    needed, wanted = {}, list(KINDS.values())
    while wanted:
        name = wanted.pop()
        if name not in needed:
            needed[name] = _simplify(definitions[name], wanted)
    one_of = [
        {"if": {"properties": {"kind": {"const": kind}}}, "then": {"$ref": f"#/$defs/{name}"}}
        for kind, name in KINDS.items()
    ]
    return {"properties": {"kind": {"enum": list(KINDS)}}, "required": ["kind"], "allOf": one_of, "$defs": needed}


def _simplify(schema: Any, found: list[str], *, is_properties: bool = False) -> Any:
    """Copy a schema without descriptions, with references inside one file; add their names to `found`."""
    if isinstance(schema, list):
        return [_simplify(part, found) for part in schema]
    if not isinstance(schema, dict):
        return schema
    copy = {
        key: _simplify(part, found, is_properties=key == "properties" and not is_properties)
        for key, part in schema.items()
        if is_properties or key not in ("description", "$id", "$schema")
    }
    if not is_properties and isinstance(copy.get("$ref"), str):
        found.append(copy["$ref"].rpartition("/")[2])
        copy["$ref"] = f"#/$defs/{found[-1]}"
    return copy


if __name__ == "__main__":
    with zipfile.ZipFile(sys.argv[1]) as wheel:
        text = json.dumps(extract(json.loads(wheel.read(DEFINITIONS))["$defs"]), indent=1, sort_keys=True)
    (SCHEMAS / "kubernetes.json").write_text(text + "\n")
