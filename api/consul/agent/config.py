"""The running configuration under Consul's keys: all those of 0.7, and those that later versions added.

A key for a feature that Shoal lacks has a zero value. Consul's keys for tokens and encryption keys are left out.
"""

from typing import Any, Final

from shoal.api.facade import Config
from shoal.protocol.address import Address

OFF: Final = -1
"""Consul's port number for a disabled listener."""

PROTOCOL: Final = 2
"""Consul's protocol version. The native routes report Shoal's own."""

API_VERSION: Final = "1.8.7"
"""The Consul version that this dialect implements. Clients check it; Nomad requires 1.8.0."""


def config_answer(config: Config, node_id: str, version: str, http: Address | None) -> dict[str, Any]:
    """Return the `Config` section of /v1/agent/self; `http` is where this dialect listens, `version` is Shoal's own."""
    gossip = config.advertise or config.bind
    plain, encrypted = _http_ports(config, http)
    return {
        "AdvertiseAddr": gossip.host,
        "Bootstrap": False,
        "BindAddr": config.bind.host,
        "CAFile": str(config.http_tls_client_ca or ""),
        "CertFile": str(config.http_tls_cert or ""),
        "ClientAddr": http.host if http else "",
        "DNSRecursor": "",
        "DNSRecursors": list(config.dns_recursors),
        "DataDir": str(config.data_dir),
        "Datacenter": config.datacenter,
        "DevMode": False,
        "Domain": f"{config.dns_domains[0]}.",
        "EnableDebug": False,
        "EnableSyslog": False,
        "KeyFile": str(config.http_tls_key or ""),
        "LeaveOnTerm": config.leave_on_terminate,
        "LogLevel": config.log_level.upper(),
        "NodeID": node_id,
        "NodeName": config.name,
        "PidFile": "",
        "Ports": {
            "DNS": OFF if config.dns is None else config.dns.port,
            "HTTP": plain,
            "HTTPS": encrypted,
            "RPC": OFF,
            "SerfLan": gossip.port,
            "SerfWan": gossip.port,
            "Server": gossip.port,
        },
        "Protocol": PROTOCOL,
        "RejoinAfterLeave": config.rejoin_after_leave,
        "Revision": version,
        "RetryJoin": list(config.masked_join),
        "Server": True,
        "SkipLeaveOnInt": False,
        "StartJoin": list(config.masked_join),
        "StatsiteAddr": "",
        "SyslogFacility": "",
        "UiDir": "",
        "VerifyIncoming": True,
        "VerifyOutgoing": True,
        "VerifyServerHostname": False,
        "Version": API_VERSION,
    }


def debug_config_answer(config: Config, http: Address | None) -> dict[str, Any]:
    """Return the `DebugConfig` section of /v1/agent/self, limited to the keys that clients read."""
    gossip = config.advertise or config.bind
    plain, encrypted = _http_ports(config, http)
    dns = config.addresses("dns")
    return {
        "AdvertiseAddrLAN": gossip.host,
        "BindAddr": config.bind.host,
        "ConnectEnabled": False,
        "DNSAddrs": [f"{scheme}://{address}" for scheme in ("tcp", "udp") for address in dns],
        "DNSPort": dns[0].port if dns else OFF,
        "EnableDebug": False,  # without it `consul debug` exits at once
        "GRPCPort": OFF,
        "HTTPAddrs": [_url(http)] if http and plain != OFF else [],
        "HTTPPort": plain,
        "HTTPSAddrs": [_url(http)] if http and encrypted != OFF else [],
        "HTTPSPort": encrypted,
        "SerfAdvertiseAddrLAN": _url(gossip),
        "SerfBindAddrLAN": _url(config.bind),
        "SerfPortLAN": gossip.port,
    }


def _http_ports(config: Config, http: Address | None) -> tuple[int, int]:
    """Return the HTTP and HTTPS ports; one of them is `OFF`."""
    port = http.port if http else OFF
    return (OFF, port) if config.uses_tls else (port, OFF)


def _url(address: Address) -> str:
    return f"tcp://{address}"
