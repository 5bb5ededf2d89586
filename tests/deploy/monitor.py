"""A machine with Debian's Prometheus, which monitors a site as the production guide says."""

import json
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from shoal.simulations.processes.agent_process import ExpectationFailed
from tests.deploy.hosts import PRODUCTION
from tests.deploy.manual import Manual
from tests.deploy.packages import download_package
from tests.deploy.site import Reader, Site
from tests.support.polling import wait_until

MONITOR = "10.0.0.9"
DISCOVERY_TIMEOUT_S = 90.0


def boot_monitor(site: Site, downloads: Path) -> None:
    """Boot the machine. Prometheus is installed only inside it, from packages that are kept in an empty directory."""
    site.boot_bare(MONITOR, "monitor", download_package("prometheus", downloads))


def start_scraping(reader: Reader, manual: Manual) -> None:
    """Give Prometheus its token and the guide's job, with short scrape and evaluation intervals."""
    heading, machine = "Monitor with Prometheus", reader.site.machines[MONITOR]
    sign, reload = manual.blocks(PRODUCTION, heading)
    (job,) = manual.blocks(PRODUCTION, heading, "yaml")
    reader.paste(sign)
    (machine.shared / "job").write_text(f"global:\n  scrape_interval: 1s\n  evaluation_interval: 5s\n{job}")
    machine.output("install", "-m", "644", "/mnt/job", "/etc/prometheus/prometheus.yml")
    reader.paste(reload)


def targets(site):
    """Return the node, health and last error of each of Prometheus's targets, by address."""
    with site.network.inside(), closing(HTTPConnection(MONITOR, 9090, timeout=10)) as connection:
        try:
            connection.request("GET", "/api/v1/targets?state=active")
            found = json.load(connection.getresponse())["data"]["activeTargets"]
        except (OSError, ValueError):  # it is still starting
            return {}
    assert all(target["scrapeUrl"].startswith("https://") for target in found)
    return {one["labels"]["instance"]: (one["labels"]["node"], one["health"], one["lastError"]) for one in found}


def wait_for_targets(site, hosts, health="up", error=""):
    """Wait until Prometheus has exactly these targets, given as {last byte of the address: name}."""
    expected = {f"10.0.0.{number}:4646": (name, health, error) for number, name in hosts.items()}
    try:
        wait_until("Prometheus has the expected targets", lambda: targets(site) == expected, DISCOVERY_TIMEOUT_S)
    except ExpectationFailed:
        assert targets(site) == expected, site.journals()
