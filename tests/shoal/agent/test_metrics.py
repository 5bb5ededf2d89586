"""A node's metrics, their reference page, and the alert rules that use them."""

import re
import shutil
from dataclasses import fields
from pathlib import Path

import pytest

from shoal.agent.offering import offer_metrics
from shoal.api.facade import Facade
from shoal.api.facade.metric_types import Histogram, Sample
from shoal.api.facade.metrics import measure
from shoal.node.config.config import Config
from shoal.node.node import Node
from shoal.node.startup import bring_up
from shoal.protocol.address import Address
from shoal.protocol.swim.context import Counters
from shoal.protocol.wire.message import Claim, Packet
from tests.protocol.wire.sample import author
from tests.support import programs
from tests.support.generated import REGENERATE
from tests.support.polling import until
from tools.pages.metrics_page import PAGE, RULES, all_metrics, render

MEMBERS = 20

MEASURED_WITHIN_S = 20.0
"""Real seconds; a probe takes place within one."""


async def test_metrics_page_and_alert_rules_match_the_exported_metrics(tmp_path: Path) -> None:
    metrics = await all_metrics(tmp_path)
    assert PAGE.read_text() == render(metrics), REGENERATE
    series = {metric.name + ("_bucket" if metric.kind == "histogram" else "") for metric in metrics}
    expressions = re.findall(r"expr: (.+?)\n +(?:for|labels)", RULES.read_text(), re.DOTALL)
    named = set(re.findall(r"shoal_[a-z_]+", "\n".join(expressions)))
    assert named
    assert named <= series


@pytest.mark.slow
async def test_series_count_does_not_grow_with_the_cluster_by_default(tmp_path: Path) -> None:
    async with bring_up(Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path)) as node:
        alone = _series_count(node)
        for number in range(MEMBERS):
            record = author(number).record(name=f"m{number}")
            node.driver.perform(node.engine.handle_packet(node.driver.now, record.id, Packet((), (Claim(record),))))
        assert len(node.membership) == MEMBERS + 1
        assert _series_count(node) == alone


async def test_failed_send_is_counted_and_logged_once(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async with bring_up(Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path)) as node:
        for _ in range(50):
            node.driver.datagrams.send(bytes(70_000), node.address)
        (metric,) = (one for one in measure(node) if one.name == "shoal_datagram_send_errors_total")
        (warning,) = (message for message in caplog.messages if "EMSGSIZE" in message)
    assert metric.samples == (Sample(50.0),)
    assert str(node.address) in warning


async def test_every_engine_counter_is_exported(tmp_path: Path) -> None:
    async with bring_up(Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path)) as node:
        counters = node.engine.counters
        counted = {one.name: 1_000_000 + place for place, one in enumerate(fields(Counters)) if one.type is int}
        for name, value in counted.items():
            setattr(counters, name, value)
        shown = {sample.value for one in measure(node) for sample in one.samples if isinstance(sample, Sample)}
    assert len(counted) > 10
    assert {name for name, value in counted.items() if value not in shown} == set()


@pytest.mark.slow
async def test_per_member_round_trip_metrics_are_opt_in(tmp_path: Path) -> None:
    config = Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path / "n1", metrics_per_member=True)
    async with bring_up(config) as first:
        key_file = config.data_dir / "cluster.key"
        async with bring_up(config.replace(name="n2", data_dir=tmp_path / "n2", key_file=key_file)) as second:
            await second.join([str(first.address)])
            await until(lambda: first.engine.round_trip_s(second.local.id) is not None, MEASURED_WITHIN_S)
            metrics = {metric.name: metric for metric in measure(first)}
    (member,) = metrics["shoal_member_rtt_seconds"].samples
    assert member.labels["member"] == "n2"
    (histogram,) = metrics["shoal_probe_rtt_seconds"].samples
    assert isinstance(histogram, Histogram)
    assert histogram.count >= 1
    assert 0 < histogram.sum < histogram.count


@pytest.mark.slow
def test_alerts_fire_for_a_dead_node_or_partition_but_not_a_rolling_upgrade() -> None:
    promtool = shutil.which("promtool")
    if promtool is None:
        pytest.skip("promtool is not installed: it comes with Prometheus")
    command = [promtool, "test", "rules", "alerts_test.yml"]
    tested = programs.run(*command, cwd=RULES.parent)
    assert tested.returncode == 0, tested.stdout + tested.stderr


def _series_count(node: Node) -> int:
    return sum(len(metric.samples) for metric in measure(node))


async def test_metrics_service_is_registered_only_while_enabled(tmp_path: Path) -> None:
    config = Config.local(name="n1", bind="127.0.0.1:0", data_dir=tmp_path, offer_metrics=True)
    async with bring_up(config) as node:
        await offer_metrics(Facade(node), node.config, Address("127.0.0.1", 4646), Address("127.0.0.1", 8500))
        (offered,) = node.services.services().values()
        assert (offered.name, offered.tags, offered.address, offered.port) == ("shoal", ("nomad",), "127.0.0.1", 4646)
        await offer_metrics(Facade(node), node.config, None, Address("0.0.0.0", 8500))
        (offered,) = node.services.services().values()
        assert (offered.tags, offered.address, offered.port) == (("consul",), "", 8500)
    async with bring_up(config.replace(offer_metrics=False)) as node:
        assert node.services.services()
        await offer_metrics(Facade(node), node.config, Address("127.0.0.1", 4646), None)
        assert not node.services.services()
