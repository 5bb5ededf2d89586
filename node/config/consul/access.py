"""Translates who may use a Consul agent: its ACLs, its TLS and the addresses of HTTP and DNS."""

from collections.abc import Mapping
from typing import Any

from shoal.node.config.consul.candidates import report_candidates
from shoal.node.config.consul.files import ConsulConfig
from shoal.node.config.consul.sockaddr import expand
from shoal.node.config.schema import DEFAULT_CONSUL_PORT, DEFAULT_DNS_PORT, DEFAULT_HTTP_PORT
from shoal.node.config.translation import Translation
from shoal.protocol.address import PORT_MAX, Address, canonical_host, is_loopback

_DEFAULT_PORTS = {"http": DEFAULT_CONSUL_PORT, "https": -1, "dns": DEFAULT_DNS_PORT}
_LOOPBACK = "127.0.0.1"
_RESTRICTIONS = ("http_config.block_endpoints", "http_config.allow_write_http_from")


def translate_access(consul: ConsulConfig, result: Translation) -> None:
    """Add the settings for ACLs, HTTP and DNS."""
    values = consul.values
    has_acls = _has_acls(consul)
    restrictions = [key for key in _RESTRICTIONS if values.get(key)]
    if has_acls or restrictions:
        result.settings |= {"acl": True, "join_requires_token": True}
    if has_acls:
        result.notes.append(
            "acl: HTTP requests need a token, whatever the default policy was, and Consul's tokens do not work. "
            "Create new ones with `shoal token create`."
        )
    if restrictions:
        result.notes.append(f"{' and '.join(restrictions)}: Shoal restricts HTTP with tokens, so `acl` was turned on.")
    _translate_http(values, result)
    policy = values.get("acl.default_policy", values.get("acl_default_policy"))
    _translate_dns(values, result, is_restricted=has_acls and policy != "allow")


def _has_acls(consul: ConsulConfig) -> bool:
    """Return whether ACLs are on. Any ACL setting counts, because servers enforce them on a client's requests too."""
    if "acl.enabled" in consul.values:
        return bool(consul.values["acl.enabled"] or consul.values.get("acl_datacenter"))
    given = [path for path, value in consul.values.items() if value != ""]
    return any(path.startswith(("acl.", "acl_")) for path in (*given, *consul.others))


def _translate_http(values: Mapping[str, Any], result: Translation) -> None:
    plain = _find_listeners(values, "http", result)
    secure = _find_listeners(values, "https", result)
    if secure and not _translate_tls(values, result):
        secure = []
    if secure and plain:
        result.set("ports.http", "loopback_plaintext", True)
        if not _are_loopback(plain):
            result.notes.append("ports.http: clients that are not on loopback now need TLS on this port too.")
    listeners = secure + plain
    if listeners:
        result.set("client_addr", "consul_http", _format_listeners(listeners))
    if any(listener.port == DEFAULT_HTTP_PORT for listener in listeners):
        result.settings["http"] = "off"
        result.notes.append("ports.http: this is the default port of `http` too, so that is off. Give it another.")
    if "consul_http" not in result.settings:
        result.settings["http"] = "off"
        result.notes.append("ports.http: no HTTP address was carried over, so `http` is off. `shoal` commands need it.")
    elif not _are_loopback(listeners):
        if "acl" not in result.settings:
            result.settings["http_allow_open"] = True
            result.notes.append("client_addr: as in Consul, other machines need no token. Consider `acl`.")
        result.notes.append("client_addr: if HTTP clients use a DNS name, add it to `http_allowed_hosts`.")


def _translate_tls(values: Mapping[str, Any], result: Translation) -> bool:
    """Add all of the settings for HTTPS, or else none of them. Return whether they were added."""

    def find(name: str) -> Any:
        paths = (f"tls.https.{name}", f"tls.defaults.{name}", name)
        return next((values[path] for path in paths if values.get(path, "") != ""), None)

    files = {"http_tls_cert": "cert_file", "http_tls_key": "key_file"}
    if find("verify_incoming") or values.get("verify_incoming_https"):
        files["http_tls_client_ca"] = "ca_file"
    tls = Translation()
    for key, name in files.items():
        tls.set(name, key, find(name))
    if missing := [name for key, name in files.items() if key not in tls.settings]:
        result.notes.append(
            f"ports.https was left out: Shoal needs a path in {' and '.join(missing)}, and cannot use ca_path or a "
            "certificate from Consul's servers. Set the `http_tls_*` files, and add the address to `consul_http`."
        )
        return False
    result.settings |= tls.settings
    if (find("tls_min_version") or "").lower() in ("tls13", "tlsv1_3"):
        result.settings["http_tls_min_version"] = "1.3"
    result.notes.append("cert_file: the agent's user must be able to read the TLS files. They also apply to `http`.")
    return True


def _translate_dns(values: Mapping[str, Any], result: Translation, *, is_restricted: bool) -> None:
    listeners = _find_listeners(values, "dns", result)
    if not listeners:
        return
    result.set("client_addr", "dns", _format_listeners(listeners))
    if "dns" not in result.settings:
        return
    if not _are_loopback(listeners):
        result.settings["dns_allow_open"] = True
        if values.get("recursors"):
            result.notes.append("recursors: add the networks of clients on other machines to `dns_recursion_networks`.")
    if is_restricted:
        keys = [key for key in ("dns", "dns_allow_open") if key in result.settings]
        result.pending |= {key: result.settings.pop(key) for key in keys}
        result.notes.append(
            "acl: Consul applies ACLs to DNS, but Shoal shows every node and service to every DNS client. DNS is off "
            f"until you uncomment `{'` and `'.join(keys)}`."
        )


def _find_listeners(values: Mapping[str, Any], protocol: str, result: Translation) -> list[Address]:
    """Return the addresses that serve a protocol, with a note for each one that is left out."""
    port = values.get(f"ports.{protocol}", _DEFAULT_PORTS[protocol])
    if port > PORT_MAX:
        result.notes.append(f"ports.{protocol} was left out: it is above {PORT_MAX}.")
    if not 0 < port <= PORT_MAX:
        return []
    source = f"addresses.{protocol}" if values.get(f"addresses.{protocol}") else "client_addr"
    left_out = f"{source} was left out for {protocol.upper()}"
    text = values.get(source, _LOOPBACK)
    key = "dns" if protocol == "dns" else "consul_http"
    try:
        hosts = expand(text)
    except ValueError as error:
        # Any other address might be part of the template, such as one branch of a condition.
        has_loopback = _LOOPBACK in text.split()
        exception = f", except for {_LOOPBACK}" if has_loopback else ""
        result.notes.append(f"{left_out}{exception}: {error}.")
        report_candidates(source, key, text, result, is_used=False)
        return [Address(_LOOPBACK, port)] if has_loopback else []
    listeners = []
    for number, host in enumerate(hosts, 1):
        try:
            listeners.append(Address(canonical_host(host.strip("[]")), port))
        except ValueError:
            result.notes.append(f"{left_out}: entry {number} is not an IP address. Shoal has no Unix sockets.")
    if "{{" in text:
        result.notes.append(f"{source}: for {protocol.upper()}, its template was evaluated on this machine.")
    report_candidates(source, key, text, result, is_used=bool(listeners))
    if Address("0.0.0.0", port) in listeners:  # it covers the other IPv4 addresses
        listeners = [one for one in listeners if one.host == "0.0.0.0" or ":" in one.host]
    return list(dict.fromkeys(listeners))


def _are_loopback(listeners: list[Address]) -> bool:
    return all(is_loopback(listener.host) for listener in listeners)


def _format_listeners(listeners: list[Address]) -> str | list[str]:
    return str(listeners[0]) if len(listeners) == 1 else [str(listener) for listener in listeners]
