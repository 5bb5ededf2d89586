"""The content of each file.

Prometheus resolves relative paths against the directory of prometheus.yml, so the files can be moved together.
"""

import json
from importlib import resources
from textwrap import indent
from typing import Final

from shoal.monitoring.survey import TARGETS_PATH, Survey, Tls
from shoal.protocol.escape import escape

PROMETHEUS: Final = "prometheus.yml"
ALERTS: Final = "alerts.yml"
ALERTMANAGER: Final = "alertmanager.yml"
GRAFANA: Final = "grafana.json"
CA_CERTIFICATE: Final = "shoal-ca.pem"

# The user provides the secrets.
TOKEN: Final = "shoal.token"
CLIENT_CERTIFICATE: Final = "shoal-client.pem"
CLIENT_KEY: Final = "shoal-client.key"

ALERTMANAGER_ADDRESS: Final = "127.0.0.1:9093"

_CONFIG: Final = """\
# Written by `shoal config monitoring`. Paths are relative to this file.
global:
  evaluation_interval: 15s

rule_files:
  - {alerts}

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["{alertmanager}"]

scrape_configs:
  - job_name: shoal  # the rules refer to this name
    scrape_interval: 15s
    scheme: {scheme}
{credentials}\
    # Any agent lists all targets. New hosts are discovered as long as one of these URLs leads to one.
    http_sd_configs:
{sources}\
    relabel_configs:
      - source_labels: [__meta_shoal_node]
        target_label: node
      - target_label: cluster
        replacement: {cluster_id}
"""
_SOURCE: Final = """\
      - url: {url}  # {comment}
        refresh_interval: 15s
{credentials}\
"""
_AUTHORIZATION: Final = f"""\
authorization:
  type: Bearer
  credentials_file: {TOKEN}
"""
"""Prometheus 2.42 does not apply the default type to discovery."""


def render_files(survey: Survey, shared_name: str = "") -> dict[str, bytes]:
    """Return the content of each file by name. None of them is secret.

    With `shared_name`, Prometheus verifies that name instead of each agent's address.
    """
    files = {PROMETHEUS: _render_prometheus(survey, shared_name).encode()}
    for name in (ALERTS, ALERTMANAGER, GRAFANA):
        files[name] = resources.files("shoal.monitoring").joinpath(name).read_bytes()
    if survey.tls and survey.tls.authorities:
        files[CA_CERTIFICATE] = survey.tls.authorities.encode()
    return files


def _render_prometheus(survey: Survey, shared_name: str) -> str:
    # Discovery and scrapes are separate HTTP clients, so each needs the credentials.
    credentials = _render_credentials(survey, shared_name)
    scheme = "https" if survey.tls else "http"
    shared_credentials = _render_credentials(survey, survey.tls.server_name if survey.tls else "")
    sources = [
        _render_source(f"{scheme}://{one.address}{TARGETS_PATH}", "any agent", shared_credentials)
        for one in survey.lasting
    ]
    sources += [
        _render_source(agent.discovery_url, f"{agent.name} in {agent.datacenter}", credentials)
        for agent in survey.sources
    ]
    return _CONFIG.format(
        alerts=ALERTS,
        alertmanager=ALERTMANAGER_ADDRESS,
        scheme=scheme,
        credentials=indent(credentials, " " * 4),
        sources="".join(sources),
        cluster_id=json.dumps(survey.cluster_id),
    )


def _render_source(url: str, comment: str, credentials: str) -> str:
    quoted = json.dumps(url)  # a JSON string is also a YAML string
    return _SOURCE.format(url=quoted, comment=escape(comment), credentials=indent(credentials, " " * 8))


def _render_credentials(survey: Survey, server_name: str = "") -> str:
    authorization = _AUTHORIZATION if survey.has_acl else ""
    return authorization + (_render_tls(survey.tls, server_name) if survey.tls else "")


def _render_tls(tls: Tls, server_name: str) -> str:
    settings = f"  server_name: {server_name}  # every agent's certificate has this name\n" if server_name else ""
    if not tls.trusts_system:
        settings += f"  ca_file: {CA_CERTIFICATE}\n"
    if tls.needs_client_certificate:
        settings += f"  cert_file: {CLIENT_CERTIFICATE}\n  key_file: {CLIENT_KEY}\n"
    return f"tls_config:\n{settings}" if settings else ""
