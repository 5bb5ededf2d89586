"""A machine with Debian's Prometheus and Alertmanager, which monitors a site as docs/monitoring.md says."""

import json
import shutil
from pathlib import Path

import yaml

from shoal.simulations.processes.agent_process import ExpectationFailed
from tests.deploy.manual import Manual
from tests.deploy.packages import download_package
from tests.deploy.site import Reader, Site
from tests.support.polling import wait_until

GUIDE = "docs/monitoring.md"
MONITOR = "10.0.0.9"
DISCOVERY_TIMEOUT_S = 90.0
SHORT_INTERVAL = "1s"
ARGUMENTS = {
    "prometheus": "--web.listen-address=127.0.0.1:9090",
    "prometheus-alertmanager": "--web.listen-address=127.0.0.1:9093 --cluster.listen-address=",
}
FETCH_TARGETS = """
from urllib.request import urlopen
print(urlopen("http://127.0.0.1:9090/api/v1/targets?state=active", timeout=10).read().decode())
"""


def boot_monitor(site: Site, downloads: Path) -> None:
    """Boot the machine. Both programs are installed only inside it, from packages kept in an empty directory."""
    machine = site.boot_bare(MONITOR, "monitor")
    for name, arguments in ARGUMENTS.items():
        (downloads / name).mkdir()
        for package in download_package(name, downloads / name):
            shutil.copy(package, machine.shared)
        machine.output("sh", "-c", f"echo 'ARGS=\"{arguments}\"' >/etc/default/{name}")
    machine.output("sh", "-c", "apt-get install -o Dpkg::Options::=--force-confold /mnt/*.deb")


def start_scraping(reader: Reader, receiver: str = "", scrape_interval: str = SHORT_INTERVAL) -> None:
    """Follow the guide until its files are installed. Notifications go to /page and /ticket at `receiver`, if given."""
    manual = Manual()
    _write_files(reader, scrape_interval)
    reader.paste(*manual.blocks(GUIDE, "Create a token"))
    if receiver:
        (example,) = manual.blocks(GUIDE, "Fill in the receivers", "yaml")
        receivers = yaml.safe_load(example.replace("https://pager.example.com", f"http://{receiver}"))
        routing = reader.site.workdir / "monitoring" / "alertmanager.yml"
        routing.write_text(yaml.safe_dump(yaml.safe_load(routing.read_text()) | receivers))
    reader.paste(*manual.blocks(GUIDE, "Install the files"))


def update_job(reader: Reader) -> None:
    """Write and install the files again, as the guide says to after retiring a source of discovery."""
    _write_files(reader, SHORT_INTERVAL)
    reader.paste(*Manual().blocks(GUIDE, "Install the files"))


def _write_files(reader: Reader, scrape_interval: str) -> None:
    job = reader.site.workdir / "monitoring" / "prometheus.yml"
    job.unlink(missing_ok=True)  # the command would keep it because of the edit below
    reader.paste(*Manual().blocks(GUIDE, "Write the files"))
    job.write_text(job.read_text().replace("scrape_interval: 15s", f"scrape_interval: {scrape_interval}"))


def targets(site):
    """Return the node, health and last error of each of Prometheus's targets, by address."""
    fetched = site.machines[MONITOR].run("python3", "-c", FETCH_TARGETS)
    if fetched.returncode != 0:  # it is still starting
        return {}
    found = json.loads(fetched.stdout)["data"]["activeTargets"]
    assert all(target["scrapeUrl"].startswith("https://") for target in found)
    return {one["labels"]["instance"]: (one["labels"]["node"], one["health"], one["lastError"]) for one in found}


def wait_for_targets(site, hosts, health="up", error=""):
    """Wait until Prometheus has exactly these targets, given as {last byte of the address: name}."""
    expected = {f"10.0.0.{number}:4646": (name, health, error) for number, name in hosts.items()}
    try:
        wait_until("Prometheus has the expected targets", lambda: targets(site) == expected, DISCOVERY_TIMEOUT_S)
    except ExpectationFailed:
        assert targets(site) == expected, site.journals()
