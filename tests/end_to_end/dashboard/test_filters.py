"""The dashboard finds what the command line finds, and keeps awkward names and output readable."""

import json
import time
from collections.abc import Iterator
from datetime import datetime

import pytest

from shoal.protocol.catalog.bounds import OUTPUT_SIZE_MAX
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.end_to_end.dashboard.page_checks import click, enter, expect
from tests.support.browser import CHROMIUM, Page
from tests.support.sample_services import consul, register, report

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.skipif(CHROMIUM is None, reason="there is no Chromium: apt-get install chromium"),
]

MEMBERS = "tr[data-id] td:first-child"
SHOWN_AS = {"n1": "n1 (this node)", "n2": "n2", "n3": "n3", "n4": "n4"}
TAGS = {
    "n2": ("version=2.1", "protocol=grpc", "Env=Prod", "k8s.io/zone=a", "status=canary", "owner=Team A", "spare="),
    "n3": ("version=2.10", "name=n2", "env=prod", "k8s.io/zone=b", "health=good", "query=a!=b", 'size=19"'),
    "n4": ("Env=prod",),
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run n1 and n2 in one datacenter and n3 in another, which n4 has left."""
    with running_cluster(tmp_path_factory.mktemp("cluster"), 1, "--consul-http", "127.0.0.1:0") as running:
        for name, tags in TAGS.items():
            options = [f"--tag={tag}" for tag in tags]
            datacenter = "dc1" if name == "n2" else "East"
            running.make(name, "--datacenter", datacenter, *options).start(join=[running.seed.gossip])
        running.wait_all_alive()
        running.agent("n4").shoal("leave")
        running.agent("n4").wait_end()
        running.wait_seen("n4", "left")
        yield running


def listed(cluster: Cluster, *options: str) -> set[str]:
    """Return the names that `shoal members` prints."""
    return {row["name"] for row in json.loads(cluster.seed.shoal("members", "--json", *options).stdout)}


def expect_found(page: Page, search: str, names: set[str]) -> None:
    """Type a filter over the previous one, and wait for these members."""
    page.evaluate("document.getElementById('filter').select()")
    enter(page, "filter", f"{search} status!=external")
    expect(page, MEMBERS, [SHOWN_AS[name] for name in sorted(names)])


def open_members(page: Page, cluster: Cluster) -> None:
    page.open(f"{cluster.seed.url}/ui/#members?sort=name")
    expect(page, MEMBERS, list(SHOWN_AS.values()))


def test_tag_filter_agrees_with_the_command(page: Page, cluster: Cluster) -> None:
    open_members(page, cluster)
    present = [*(tag for tags in TAGS.values() for tag in tags), "dc=East", "region=global"]
    for tag in [*present, "ENV=PROD", "version=2", "is_local=true"]:
        found = listed(cluster, "--tag", tag)
        assert bool(found) == (tag in present), tag
        key, _, value = tag.partition("=")
        typed = f'"{value}"' if " " in value else value
        expect_found(page, f"{key}={typed}", found)
        expect_found(page, f"{key}!={typed}", SHOWN_AS.keys() - found)


def test_states_datacenters_and_words(page: Page, cluster: Cluster) -> None:
    open_members(page, cluster)
    expect_found(page, "status=left", listed(cluster, "--status", "left"))
    expect_found(page, "dc=EAST", listed(cluster, "--datacenter", "EAST"))
    expect_found(page, "GRPC alive", {"n2"})
    expect_found(page, '"team a"', {"n2"})
    expect_found(page, "health=passing dc=east", {"n3"})
    expect_found(page, "health!=critical dc=east", {"n3"})
    expect_found(page, "owner=“Team A”", {"n2"})


def test_members_without_an_rtt_come_last_in_both_directions(page: Page, cluster: Cluster) -> None:
    cells = "[...document.querySelectorAll('tr[data-id] td:nth-child(5)')].map((cell) => cell.textContent)"
    for sort in ("rtt", "-rtt"):
        page.open(f"{cluster.seed.url}/ui/#members?sort={sort}")
        order = "descending" if sort == "-rtt" else "ascending"
        expect(page, f"th[aria-sort={order}]", ["RTT"])
        page.wait(f"{cells}.filter((text) => text.endsWith('ms')).length >= 2")
        shown = page.evaluate(cells)
        times = [float(text.removesuffix(" ms")) for text in shown if text != "-"]
        assert times == sorted(times, reverse=sort == "-rtt")
        assert set(shown[len(times) :]) == {"-"}


def test_spellings_in_two_datacenters_are_listed_once(page: Page, cluster: Cluster) -> None:
    register(cluster.seed, "cache", 6379)
    register(cluster.agent("n3"), "Cache", 6379)
    page.open(f"{cluster.seed.url}/ui/#services/cache")
    expect(page, ".instance h3", ["cache-n1", "Cache-n3"])


def test_service_is_down_where_it_is_expected_although_it_runs_elsewhere(page: Page, cluster: Cluster) -> None:
    register(cluster.agent("n3"), "ledger", 80)
    assert cluster.seed.shoal("expect", "ledger").returncode == 0
    (expectation,) = cluster.seed.client().expectations()["expectations"]
    time.sleep(1.1)  # the timeline shows whole seconds, and the present must be a later one
    page.open(f"{cluster.seed.url}/ui/#timeline?range=1h&q=ledger")
    expect(page, ".lane > a", ["ledger in dc1", "ledger in east"])
    since = f"{datetime.fromisoformat(expectation['changed_at']).astimezone():%Y-%m-%d %H:%M:%S}"
    assert f"in dc1: down from {since}\n" in page.evaluate("document.querySelector('.lane rect.down').textContent")
    assert cluster.seed.shoal("expect", "ledger", "--clear").returncode == 0


@pytest.mark.parametrize("fragment", ["services/log", "members/n1"])
def test_changing_output_keeps_its_scroll_position_and_selection(page: Page, cluster: Cluster, fragment: str) -> None:
    lines = "".join(f"\nline {number}" for number in range(60))
    output = "document.querySelector('.check[data-status=critical] pre')"
    register(cluster.seed, "log", 80)
    report(cluster.seed, "log", "Tail", "critical", f"first{lines}")
    page.open(f"{cluster.seed.url}/ui/#{fragment}")
    page.wait(f"{output}?.textContent.startsWith('first')")
    start = f"first{lines}".index("line 20")
    page.evaluate(f"{output}.focus(); {output}.scrollTop = 300")
    page.evaluate(f"getSelection().setBaseAndExtent({output}.firstChild, {start}, {output}.firstChild, {start + 7})")

    update = {"Status": "critical", "Output": f"second and longer{lines}"}
    consul(cluster.seed).call("PUT", "/v1/agent/check/update/log:tail", body=update)
    page.wait(f"{output}.textContent.startsWith('second')")
    assert page.evaluate(f"[{output}.scrollTop, getSelection().toString()]") == [300, "line 20"]
    assert page.evaluate(f"document.activeElement === {output}")
    consul(cluster.seed).call("PUT", "/v1/agent/service/deregister/log-n1")


def test_truncated_output_is_marked(page: Page, cluster: Cluster) -> None:
    n1, n2 = cluster.agents[:2]
    register(n1, "wordy", 80)
    register(n2, "wordy", 80)
    report(n1, "wordy", "Own", "critical", "x" * 2 * OUTPUT_SIZE_MAX)
    report(n2, "wordy", "Short", "critical", "x" * (OUTPUT_SIZE_MAX - 10))
    report(n2, "wordy", "Long", "critical", "x" * 2 * OUTPUT_SIZE_MAX)
    report(n2, "wordy", "Wide", "critical", "x" + "\N{FISH}" * OUTPUT_SIZE_MAX)
    page.open(f"{cluster.seed.url}/ui/#services/wordy")
    expect(page, ".check:has(pre:not(.soft)) strong", ["Own", "Long", "Short", "Wide"])
    expect(page, ".check:has(.truncated) strong", ["Long", "Wide"])


def test_bidirectional_controls_are_spelled_out_on_every_tab(page: Page, cluster: Cluster) -> None:
    name, shown = "a\u202eb\u2067c", r"a\u202eb\u2067c"
    service = {"Service": name, "Tags": [name]}
    check = {"CheckID": name, "ServiceID": name, "Status": "critical", "Output": name}
    body = {"Node": f"odd{name}", "Address": "192.0.2.1", "Service": service, "Check": check}
    consul(cluster.seed).call("PUT", "/v1/catalog/register", body=body)
    labels = "[...document.querySelectorAll('[title], [aria-label]')].map((one) => one.title + one.ariaLabel)"

    def expect_spelled_out(selector: str) -> None:
        page.wait(f"document.querySelector({selector!r}).innerText.includes({shown!r})")
        assert not {"\u202e", "\u2067"} & set(page.evaluate(f"document.body.innerText + {labels}"))

    page.open(f"{cluster.seed.url}/ui/#members?q=odd")
    click(page, "tr[data-id^=odd]")
    expect_spelled_out("#details")
    for tab in ("overview", "timeline", "services"):
        page.open(f"{cluster.seed.url}/ui/#{tab}")
        expect_spelled_out(f"#{tab}")
    click(page, "[data-service^=a] a")  # the link still has the real name
    expect(page, ".instance h3", [shown])
    expect_spelled_out("#services")


def test_long_list_scrolls_to_its_end_and_a_filter_finds_its_start(page: Page, cluster: Cluster) -> None:
    """Only the rows in view are drawn, so a filter must not leave the view beyond the remaining ones."""
    count = 120
    for number in range(count):
        body = {"Node": f"host{number}", "Address": "192.0.2.2", "NodeMeta": {"Row": str(number // 3)}}
        consul(cluster.seed).call("PUT", "/v1/catalog/register", body=body)
    in_view = """[...document.querySelectorAll('tr[data-id] td:first-child')].filter((cell) => {
        const { x, y, height } = cell.getBoundingClientRect();
        return document.elementFromPoint(x + 5, y + height / 2) === cell;
    }).map((cell) => cell.textContent)"""
    page.open(f"{cluster.seed.url}/ui/#members?q=host&sort=name")
    page.wait(f"document.querySelector('#members table').ariaRowCount === '{count + 1}'")
    assert page.evaluate("document.querySelectorAll('tr[data-id]').length") < count
    page.evaluate("document.querySelector('#members .scroll').scrollTop = 1e6")
    page.wait(f"{in_view}.at(-1) === 'host{count - 1}'")
    # Read the rows before the next frame, because each frame would scroll a little closer to them.
    narrow = "field = document.getElementById('filter'); field.value = 'Row=0'; field.dispatchEvent(new Event('input'))"
    assert page.evaluate(f"{narrow}; {in_view}") == ["host0", "host1", "host2"]
