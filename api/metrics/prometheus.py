"""The metrics of the node, the HTTP API and the process, in Prometheus text format or OpenMetrics."""

from collections.abc import Iterable, Iterator
from functools import cache
from itertools import islice
from math import inf
from typing import Final

from prometheus_client import Metric as Family
from prometheus_client import PlatformCollector, ProcessCollector
from prometheus_client.exposition import generate_latest
from prometheus_client.openmetrics import exposition as openmetrics
from prometheus_client.registry import Collector

from shoal.api.facade import Facade
from shoal.api.facade.metric_types import Histogram, LargeGauge, Metric, Sample, counter_by, gauge
from shoal.api.http.pipeline import RequestCounter
from shoal.api.http.responses import Response
from shoal.node.runtime.scheduler import Steps

TEXT_CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
"""Older versions of prometheus-client have no constant that is fixed to this version of the format."""
VARY: Final = (("Vary", "Accept"),)
SAMPLES_PER_STEP: Final = 128


def http_metrics(counter: RequestCounter) -> tuple[Metric, ...]:
    """Return the HTTP API's own metrics."""
    by_code = {str(status): count for status, count in sorted(counter.by_status().items())}
    return (
        counter_by("shoal_http_requests_total", "HTTP responses sent, by code.", "code", by_code),
        Metric(
            "shoal_http_request_seconds",
            "Time spent handling HTTP requests, by route and code. Excludes the time that blocking queries wait.",
            "histogram",
            tuple(
                Histogram.of(times, {"route": rule, "code": str(status)})
                for (rule, status), times in sorted(counter.times.items())
            ),
        ),
        gauge("shoal_http_waiting_requests", "Blocking queries waiting for a change.", counter.waiting),
        gauge("shoal_http_event_streams", "Open cluster event streams.", counter.streams),
    )


def exposition_answer(facade: Facade, counter: RequestCounter, is_open: bool = False) -> Response:
    """Return the current metrics; with `is_open`, as OpenMetrics."""
    registry = _Snapshot((*facade.metrics(), *http_metrics(counter)), _process_collectors())
    if is_open:
        text = openmetrics.generate_latest(registry)  # type: ignore[no-untyped-call]
        return Response(text, 200, openmetrics.CONTENT_TYPE_LATEST, VARY)
    return Response(generate_latest(registry), 200, TEXT_CONTENT_TYPE, VARY)


def write_gauges(metrics: Iterable[Metric | LargeGauge]) -> Steps[bytes]:
    """Write gauges of any size in steps. The text is valid in both formats, if no help text has a double quote."""
    parts = []
    for metric in metrics:
        if isinstance(metric, LargeGauge):
            parts += yield from _write_rows(metric)
        elif metric.samples:
            parts.append(generate_latest(_Snapshot((metric,))))
        yield
    return b"".join(parts)


def _write_rows(metric: LargeGauge) -> Steps[list[bytes]]:
    """Write the text directly. prometheus-client sorts, validates and escapes the label names of every sample."""
    labels = ",".join(f'{label}="%s"' for label in metric.labels)
    line = f"{metric.name}{{{labels}}} %d.0\n"
    parts = []
    while rows := tuple(islice(metric.rows, SAMPLES_PER_STEP)):
        text = "".join([line % row for row in rows])
        is_plain = text.count('"') == 2 * len(metric.labels) * len(rows) and text.count("\n") == len(rows)
        if not is_plain or "\\" in text:
            text = "".join([line % (*map(_escape, row[:-1]), row[-1]) for row in rows])
        parts.append(text.encode())
        yield
    header = f"# HELP {metric.name} {metric.help}\n# TYPE {metric.name} gauge\n"
    return [header.encode(), *parts] if parts else []


def _escape(value: str) -> str:
    return value.replace("\\", "\\\\").replace("\n", "\\n").replace('"', '\\"')


class _Snapshot:
    """Passes one snapshot of metrics to prometheus-client, which writes the text."""

    def __init__(self, metrics: tuple[Metric, ...], collectors: tuple[Collector, ...] = ()) -> None:
        self._collectors = collectors
        self._metrics = metrics

    def collect(self) -> Iterator[Family]:
        """Yield each family with its samples, followed by those of the collectors."""
        yield from map(_family, self._metrics)
        for collector in self._collectors:
            yield from collector.collect()


@cache
def _process_collectors() -> tuple[Collector, ...]:
    return ProcessCollector(registry=None), PlatformCollector(registry=None)


def _family(metric: Metric) -> Family:
    name = metric.name
    family = Family(name.removesuffix("_total") if metric.kind == "counter" else name, metric.help, metric.kind)
    for sample in metric.samples:
        labels = dict(sample.labels)
        if isinstance(sample, Sample):
            family.add_sample(name, labels, sample.value)
            continue
        for bound, count in {**dict(sample.buckets), inf: sample.count}.items():
            family.add_sample(f"{name}_bucket", labels | {"le": "+Inf" if bound == inf else repr(float(bound))}, count)
        family.add_sample(f"{name}_count", labels, sample.count)
        family.add_sample(f"{name}_sum", labels, sample.sum)
    return family
