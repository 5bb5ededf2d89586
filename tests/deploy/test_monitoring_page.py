"""The commands of docs/monitoring.md, on the production guide's cluster, with Debian's Prometheus and Alertmanager.

The scrape interval, the rules and the routing keep their real durations. Run with `-s` to see the times.
"""

import re

import pytest

from shoal.simulations.processes.agent_process import ExpectationFailed
from tests.deploy.hosts import NAMES, PRODUCTION
from tests.deploy.machine import why_no_machine
from tests.deploy.manual import Manual
from tests.deploy.monitor import GUIDE, boot_monitor, start_scraping, wait_for_targets
from tests.deploy.site import GATEWAY, Reader, running_site
from tests.support.consul_cluster import print_figure
from tests.support.polling import wait_until
from tests.support.webhook_receiver import receiving_webhooks

pytestmark = [pytest.mark.long, pytest.mark.end_to_end]

NOTIFIED_TIMEOUT_S = 240.0


@pytest.fixture
def site(tmp_path, tmp_path_factory):
    if reason := why_no_machine():
        pytest.skip(reason)
    with running_site(tmp_path) as site:
        try:
            for address, name in NAMES.items():
                site.boot(address, name)
        except ExpectationFailed as error:
            pytest.skip(str(error))
        boot_monitor(site, tmp_path_factory.mktemp("packages"))
        yield site


def test_the_guide_leads_to_a_first_page(site):
    reader, manual = Reader(site), Manual()
    for heading in ("Create the cluster", "Start the hosts", "Create an operator token"):
        reader.paste(*manual.blocks(PRODUCTION, heading))

    with site.network.inside(), receiving_webhooks(GATEWAY) as (receiver, received):

        def pages():
            alerts = [alert for _, body in received["/page"] for alert in body["alerts"]]
            return [(one["status"], one["labels"]["alertname"], one["annotations"]["summary"]) for one in alerts]

        start_scraping(reader, receiver, scrape_interval="15s")
        wait_for_targets(site, {1: "n1", 2: "n2", 3: "n3"})

        register, deregister = manual.blocks(GUIDE, "Get a first page")
        reader.paste(register)
        print_figure(f"first page: {wait_until('the page arrives', pages, NOTIFIED_TIMEOUT_S):.0f} s")
        reader.paste(deregister)
        wait_until("the page resolves", lambda: len(pages()) > 1, NOTIFIED_TIMEOUT_S)

    alert = ("ShoalServiceDown", "Service drill is down in dc1")
    assert pages() == [("firing", *alert), ("resolved", *alert)]
    assert set(re.findall(r"^```sh\n(.*?)^```$", manual.read(GUIDE), re.MULTILINE | re.DOTALL)) <= set(reader.pasted)
