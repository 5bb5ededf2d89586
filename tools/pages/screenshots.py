"""Take the dashboard's screenshots in docs/pictures from a real cluster. Needs Chromium."""

import tempfile
import time
from functools import partial
from pathlib import Path

import trio

from shoal.simulations.processes.cluster import Cluster
from shoal.testing import Simulation, simulate
from tests.support.browser import Page, open_browser
from tests.support.polling import wait_until
from tests.support.sample_services import cluster_with_services, report
from tools.pages.svg import PICTURES

WIDTH = 1280
PAUSE_S = 8.0
"""Between incidents, so that they are apart on the timeline."""


def stage_incidents(cluster: Cluster) -> None:
    """Let n6 fail and recover, n7 leave and n4 fail, with a user event and a failing check in between."""
    seed = cluster.seed
    time.sleep(PAUSE_S)
    cluster.agent("n6").kill()
    wait_until("n6 has failed", lambda: seed.sees("n6", "failed"))
    time.sleep(PAUSE_S)
    cluster.agent("n6").start(join=[seed.gossip])
    seed.shoal("event", "deploy", "2.4.1")
    time.sleep(PAUSE_S)
    report(cluster.agent("n5"), "", "Memory", "warning", "91% in use")
    cluster.agent("n7").shoal("leave")
    time.sleep(PAUSE_S)
    cluster.agent("n4").kill()
    wait_until("n4 has failed", lambda: seed.sees("n4", "failed"))
    time.sleep(PAUSE_S)


def capture(page: Page, url: str, ready: str, name: str, height: int) -> None:
    """Save a screenshot once an element matches the selector `ready`."""
    page.open("about:blank")
    page.open(url, WIDTH, height)
    page.wait(f"!!document.querySelector({ready!r})")
    time.sleep(1)  # the event history arrives after the first paint
    # On a busy machine the agent slows its probes for a moment, and the header then takes a second line.
    page.wait("!document.getElementById('facts')?.innerText.includes('awareness')")
    page.evaluate("document.activeElement.blur()")
    page.screenshot(PICTURES / f"{name}.png")


def capture_simulation(page: Page, directory: Path) -> None:
    """Save the page of a small simulation."""

    async def bad_day(sim: Simulation) -> None:
        for machine in sim.machines():
            await machine.node.register("web", 80)
        await sim["a1"].node.register("db", 5432, check={"tcp": "127.0.0.1:5432", "interval": "5s"})
        await trio.sleep(10)
        steps = (partial(sim.split, "b"), sim.heal, partial(sim.power_off, "a3"), partial(sim.fail_check, "db"))
        for step in steps:
            await step()
            await trio.sleep(20)

    file = directory / "simulation.html"
    simulate(bad_day, {"a": 4, "b": 2}, latency="40ms").save_html(file)
    capture(page, file.as_uri(), ".run", "simulation", 1050)


def main() -> None:
    """Write the screenshots."""
    with tempfile.TemporaryDirectory() as root, cluster_with_services(Path(root), 8) as cluster, open_browser() as page:
        url = f"{cluster.seed.url}/ui/"
        stage_incidents(cluster)
        capture(page, f"{url}#timeline?range=1m", "#timeline .lane", "timeline", 1030)
        capture(page, url, ".finding", "overview", 860)
        capture(page, f"{url}#members/n4", "#details .story", "members", 700)
        capture(page, f"{url}#services", "[data-service]", "services", 460)
        capture(page, f"{url}#services/web", ".instance", "service", 600)
        capture_simulation(page, Path(root))


if __name__ == "__main__":
    main()
