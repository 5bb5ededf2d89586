"""The dashboard names the gateways of a dial-only member."""

import pytest

from shoal.simulations.processes.cluster import running_cluster
from tests.end_to_end.dashboard.page_checks import expect
from tests.support.browser import CHROMIUM

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

HEADINGS = "#members thead th"
COLUMNS = ["Name", "Status", "Since", "RTT", "Address", "Version", "Tags"]


def test_column_appears_with_the_first_dial_only_member(page, tmp_path):
    with running_cluster(tmp_path, 2) as cluster:
        page.open(f"{cluster.seed.url}/ui/#members?sort=name")
        expect(page, HEADINGS, COLUMNS)

        cluster.make("pi", "--dial-only").start(join=[cluster.seed.gossip])
        expect(page, HEADINGS, [*COLUMNS[:5], "Dial-only", *COLUMNS[5:]])
        expect(page, "tr[data-id] td:nth-child(6)", ["", "", "via n1, n2"])
        page.evaluate("[...document.querySelectorAll('tr[data-id]')].at(-1).click()")
        page.wait("document.querySelector('#details .facts').textContent.includes('(dial-only)gatewaysn1, n2')")
        page.open("about:blank")
