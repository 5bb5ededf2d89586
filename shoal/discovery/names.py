"""Reads a host name as the DNS listener would."""

from collections.abc import Iterable

from shoal.api.dns.names import ServiceName, read_name

DOMAINS = ("consul", "shoal")
OWN_DATACENTER = ""


def read_host(host: str, domains: Iterable[str]) -> ServiceName | None:
    """Return what a `service` or `query` name asks for, or None for any other host."""
    host = host.lower().removesuffix(".")
    for domain in domains:
        if host.endswith(f".{domain}"):
            return _read_labels(tuple(host.removesuffix(f".{domain}").split(".")))
    return None


def _read_labels(labels: tuple[str, ...]) -> ServiceName | None:
    # A client does not know the datacenters, so any label in the right position names one.
    datacenters = {OWN_DATACENTER, *labels[-2:]} - {"query"}
    readings = read_name(labels, OWN_DATACENTER, datacenters)
    return next((one for one in readings if isinstance(one, ServiceName)), None)
