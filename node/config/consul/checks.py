"""Translates the TLS files that a Consul agent gives its health checks."""

from shoal.node.config.consul.files import ConsulConfig
from shoal.node.config.translation import Translation

_SOURCE = "enable_agent_tls_for_checks"
_FROM_SERVERS = ("auto_encrypt", "auto_config")
"""With these blocks, an agent gets its certificate and CAs from Consul's servers, and has no files to reuse."""


def translate_check_tls(consul: ConsulConfig, result: Translation) -> None:
    """Add the CA and the client certificate of checks, with a note for each one that the operator has to supply."""
    if not consul.values.get(_SOURCE):
        return

    def find(name: str) -> str | None:
        """Consul's checks use the files of its internal RPC, and not those of its HTTPS listener."""
        paths = (f"tls.internal_rpc.{name}", f"tls.defaults.{name}", name)
        files = (consul.values.get(path, "") for path in paths)
        return next((file for file in files if file.strip()), None)

    is_from_servers = any(block in consul.others for block in _FROM_SERVERS)
    if ca_file := find("ca_file"):
        result.set("ca_file", "check_tls_ca", ca_file)
    elif find("ca_path"):
        result.notes.append(
            "ca_path was left out for checks, which fail if they need its CAs. Concatenate its certificates into one "
            "file, and set `check_tls_ca` to that."
        )
    elif is_from_servers:
        result.notes.append(f"{_SOURCE}: a CA from Consul's servers cannot be reused. Set `check_tls_ca`.")

    pair = Translation()  # an agent rejects either file without the other
    for key, name in (("check_tls_cert", "cert_file"), ("check_tls_key", "key_file")):
        pair.set(name, key, find(name))
    if not pair.notes:
        result.settings |= pair.settings
    elif find("cert_file") or find("key_file") or is_from_servers:
        result.notes.append(
            f"{_SOURCE}: Shoal needs a path in cert_file and key_file, and cannot use a certificate from Consul's "
            "servers. If a service requires a client certificate, set `check_tls_cert` and `check_tls_key`."
        )

    result.notes.append(
        f"{_SOURCE}: the agent's user must be able to read the `check_tls_*` files, so under systemd pass the key as a "
        "credential. A service's certificate must match the host in its check, where older versions of Consul expect "
        "`server_name` or the node's name. If it has only that name, give the check a `tls_server_name`."
    )
