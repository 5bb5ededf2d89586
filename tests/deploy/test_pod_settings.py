"""The operator's ConfigMap overrides the settings of the Kubernetes manifests."""

import re

import pytest

from shoal.node.config.load import load_config
from shoal.node.config.parse import ConfigError
from tests.deploy.manifest import DEPLOY, KUBERNETES, SETTINGS, pod_container, pod_environ, read_kind, read_yaml

PER_POD = {"SHOAL_NAME", "SHOAL_ADVERTISE"}
EXTENDED = "SHOAL_HTTP_ALLOWED_HOSTS"


def pod_config(**settings):
    return load_config({}, {"HOME": "/data", **pod_environ("shoal-0", "prod", settings=settings)})


def test_config_map_overrides_every_setting_that_the_pods_share():
    variables = {name for name in pod_environ("shoal-0") if name.startswith("SHOAL_")}
    environ = pod_environ("shoal-0", settings=dict.fromkeys(variables, "mine"))
    assert {name for name in variables if environ[name] != "mine"} == PER_POD | {EXTENDED}


def test_config_map_adds_to_the_allowed_hosts():
    default = set(pod_config().http_allowed_hosts)
    extended = pod_config(SHOAL_HTTP_ALLOWED_HOSTS="a.example, b.example").http_allowed_hosts
    assert set(extended) == default | {"a.example", "b.example"}


def test_config_map_sets_the_cluster_domain():
    hosts = pod_config(CLUSTER_DOMAIN="corp.example").http_allowed_hosts
    assert "shoal-http.prod.svc.corp.example" in hosts
    assert not [host for host in hosts if host.endswith("cluster.local")]


def test_no_flag_overrides_the_environment():
    assert not pod_container().keys() & {"command", "args"}
    assert "initContainers" not in read_kind("StatefulSet")["spec"]["template"]["spec"]
    dockerfile = (DEPLOY / "Dockerfile").read_text()
    assert re.findall(r"^(?:ENTRYPOINT|CMD) (.*)", dockerfile, re.MULTILINE) == ['["shoal"]', '["agent"]']


def test_manifests_neither_overwrite_nor_require_the_config_map():
    assert SETTINGS not in {read_yaml(file).get("metadata", {}).get("name") for file in KUBERNETES.glob("*.yaml")}
    assert pod_container()["envFrom"][-1] == {"configMapRef": {"name": SETTINGS, "optional": True}}


def test_pod_does_not_start_if_an_overlay_drops_the_defaults():
    """A patch replaces `envFrom` as a whole. The pod would otherwise run without the defaults' access control."""
    (entry,) = (each for each in pod_container()["env"] if each["name"] == EXTENDED)
    hosts = re.sub(rf"\$\((?!{EXTENDED})\w+\)", "name", entry["value"])  # expands every other reference
    with pytest.raises(ConfigError, match=EXTENDED):
        load_config({}, {"HOME": "/data", EXTENDED: hosts})
