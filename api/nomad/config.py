"""The running configuration under Nomad's keys.

A key for a feature that Shoal lacks has a zero value. So do the Vault and Consul tokens: no secret is included.
"""

from typing import Any, Final

from shoal.api.facade import Config
from shoal.api.facade.facade import OWN_VERSION_KEY

API_VERSION: Final = "1.0.18"
"""The Nomad version that this dialect implements. Clients check it."""


def config_answer(config: Config, version: str, servers: tuple[str, ...]) -> dict[str, Any]:
    """Return the `config` section of /v1/agent/self; `version` is Shoal's own."""
    gossip = config.advertise or config.bind
    http = config.http
    return {
        "Addresses": {"HTTP": http.host if http else "", "RPC": config.bind.host, "Serf": config.bind.host},
        "AdvertiseAddrs": {"HTTP": str(http) if http else "", "RPC": str(gossip), "Serf": str(gossip)},
        "BindAddr": config.bind.host,
        "Client": _client(servers, version),
        "Consul": _consul(),
        "DataDir": str(config.data_dir),
        "Datacenter": config.datacenter,
        "DevMode": False,
        "DisableAnonymousSignature": True,
        "DisableUpdateCheck": True,
        "EnableDebug": False,
        "EnableSyslog": False,
        "Files": list(map(str, config.files)),
        "HTTPAPIResponseHeaders": {},
        "LeaveOnInt": True,
        "LeaveOnTerm": config.leave_on_terminate,
        "LogLevel": config.log_level.upper(),
        "NodeName": config.name,
        "Ports": {"HTTP": http.port if http else 0, "RPC": gossip.port, "Serf": gossip.port},
        "Profile": config.profile,
        "Region": config.region,
        "Revision": version,
        "Server": _server(config),
        "SyslogFacility": "",
        "TLSConfig": {
            "CAFile": str(config.http_tls_client_ca or ""),
            "CertFile": str(config.http_tls_cert or ""),
            "EnableHTTP": config.uses_tls,
            "EnableRPC": True,
            "KeyFile": str(config.http_tls_key or ""),
            "VerifyServerHostname": False,
        },
        "Telemetry": _telemetry(),
        "Vault": _vault(),
        "Version": API_VERSION,
        "VersionPrerelease": "",
    }


def _client(servers: tuple[str, ...], version: str) -> dict[str, Any]:
    return {
        "AllocDir": "",
        "ChrootEnv": {},
        "ClientMaxPort": 0,
        "ClientMinPort": 0,
        "Enabled": True,
        "GCDiskUsageThreshold": 0,
        "GCInodeUsageThreshold": 0,
        "GCInterval": 0,
        "MaxKillTimeout": "",
        "Meta": {OWN_VERSION_KEY: version},
        "NetworkInterface": "",
        "NetworkSpeed": 0,
        "NodeClass": "",
        "Options": {},
        "Reserved": {"CPU": 0, "DiskMB": 0, "IOPS": 0, "MemoryMB": 0, "ParsedReservedPorts": None, "ReservedPorts": ""},
        "Servers": list(servers),
        "StateDir": "",
    }


def _consul() -> dict[str, Any]:
    return {
        "Addr": "",
        "Auth": "",
        "AutoAdvertise": False,
        "CAFile": "",
        "CertFile": "",
        "ChecksUseAdvertise": False,
        "ClientAutoJoin": False,
        "ClientServiceName": "",
        "EnableSSL": False,
        "KeyFile": "",
        "ServerAutoJoin": False,
        "ServerServiceName": "",
        "Timeout": 0,
        "Token": "",
        "VerifySSL": False,
    }


def _server(config: Config) -> dict[str, Any]:
    return {
        "BootstrapExpect": 0,
        "DataDir": "",
        "Enabled": True,
        "EnabledSchedulers": None,
        "HeartbeatGrace": "",
        "NodeGCThreshold": "",
        "NumSchedulers": 0,
        "ProtocolVersion": 0,
        "RejoinAfterLeave": config.rejoin_after_leave,
        "RetryInterval": "30s",
        "RetryJoin": list(config.masked_join),
        "RetryMaxAttempts": 0,
        "StartJoin": list(config.masked_join),
    }


def _telemetry() -> dict[str, Any]:
    circonus = (
        *("APIApp", "APIToken", "APIURL", "BrokerID", "BrokerSelectTag", "CheckDisplayName"),
        *("CheckForceMetricActivation", "CheckID", "CheckInstanceID", "CheckSearchTag"),
        *("CheckSubmissionURL", "CheckTags", "SubmissionInterval"),
    )
    return {
        **{f"Circonus{key}": "" for key in circonus},
        "CollectionInterval": "",
        "DataDogAddr": "",
        "DataDogTags": [],
        "DisableHostname": True,
        "PublishAllocationMetrics": False,
        "PublishNodeMetrics": True,
        "StatsdAddr": "",
        "StatsiteAddr": "",
        "UseNodeName": False,
    }


def _vault() -> dict[str, Any]:
    return {
        "Addr": "",
        "AllowUnauthenticated": False,
        "ConnectionRetryIntv": 0,
        "Enabled": False,
        "Role": "",
        "TLSCaFile": "",
        "TLSCaPath": "",
        "TLSCertFile": "",
        "TLSKeyFile": "",
        "TLSServerName": "",
        "TLSSkipVerify": None,
        "TaskTokenTTL": "",
        "Token": "",
    }
