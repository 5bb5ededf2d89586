"""Sample service definitions, and a loader for configuration text."""

from pathlib import Path
from typing import Any

from shoal.node.config.config import Definitions
from shoal.node.config.load import load_config

TOML = """
[[service]]
name = "web"
id = "web-1"
port = 80
tags = ["a", "b"]
enable_tag_override = true
meta = {team = "x"}
weights = {passing = 2, warning = 1}
tagged_addresses.lan = {address = "10.0.0.1", port = 81}
[service.check]
http = "http://h/"
interval = "10s"
deregister_critical_service_after = "90m"
header = {X = ["1"]}
[[check]]
name = "up"
service_id = "web-1"
ttl = "30s"
status = "passing"
[[check]]
name = "mem"
alias_service = "web-1"
"""
CONSUL = {
    "service": {
        "Name": "web", "ID": "web-1", "port": 80, "Tags": ["a", "b"], "EnableTagOverride": True, "meta": {"team": "x"},
        "weights": {"passing": 2, "warning": 1}, "tagged_addresses": {"lan": {"address": "10.0.0.1", "port": 81}},
        "check": {"http": "http://h/", "interval": "10s", "DeregisterCriticalServiceAfter": "90m",
                  "header": {"X": ["1"]}},
        "connect": {"sidecar_service": {}}, "locality": {"region": "eu"},
    },
    "checks": [
        {"name": "up", "service_id": "web-1", "ttl": "30s", "status": "passing"},
        {"Name": "mem", "alias_service": "web-1"},
    ],
}  # fmt: skip


def load_text(directory: Path, text: str, ending: str = "toml", **flags: Any) -> Definitions:
    """Load the definitions of one file."""
    file = directory / f"a.{ending}"
    file.write_text(text)
    return load_config({"config": str(file), **flags}, {"HOME": "/h"}).definitions
