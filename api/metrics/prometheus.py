"""The metrics of the node, the HTTP API and the process, in Prometheus text format or OpenMetrics."""

from collections.abc import Iterator
from functools import cache
from typing import Final

from prometheus_client import Metric as Family
from prometheus_client import PlatformCollector, ProcessCollector
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4, generate_latest
from prometheus_client.metrics_core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.openmetrics import exposition as openmetrics
from prometheus_client.registry import Collector

from shoal.api.facade import Facade
from shoal.api.facade.metrics import Histogram, Metric, Sample
from shoal.api.http.pipeline import RequestCounter
from shoal.api.http.request import Request
from shoal.api.http.responses import Response

VARY: Final = (("Vary", "Accept"),)


def http_metrics(counter: RequestCounter) -> tuple[Metric, ...]:
    """Return the HTTP API's own metrics."""
    return (
        Metric(
            "shoal_http_requests_total",
            "HTTP responses sent, by code.",
            "counter",
            tuple(Sample(float(count), {"code": str(status)}) for status, count in sorted(counter.by_status().items())),
        ),
        Metric(
            "shoal_http_request_seconds",
            "Time spent handling HTTP requests, by route and code. Excludes the time that blocking queries wait.",
            "histogram",
            tuple(
                Histogram.of(times, {"route": rule, "code": str(status)})
                for (rule, status), times in sorted(counter.times.items())
            ),
        ),
        Metric(
            "shoal_http_waiting_requests", "Blocking queries waiting for a change.", "gauge",
            (Sample(float(counter.waiting)),),
        ),
        Metric(
            "shoal_http_event_streams", "Open cluster event streams.", "gauge",
            (Sample(float(counter.streams)),),
        ),
    )  # fmt: skip


def exposition_answer(facade: Facade, counter: RequestCounter, *, is_open: bool = False) -> Response:
    """Return the current metrics; with `is_open`, as OpenMetrics."""
    registry = _Snapshot((*facade.metrics(), *http_metrics(counter)))
    if is_open:
        text = openmetrics.generate_latest(registry)  # type: ignore[no-untyped-call]
        return Response(text, 200, openmetrics.CONTENT_TYPE_LATEST, VARY)
    return Response(generate_latest(registry), 200, CONTENT_TYPE_PLAIN_0_0_4, VARY)


def wants_openmetrics(request: Request) -> bool:
    """Return whether a client prefers OpenMetrics, as Prometheus does."""
    return "application/openmetrics-text" in request.headers().get("Accept", "")


class _Snapshot:
    """Passes one snapshot of metrics to prometheus-client, which writes the text."""

    def __init__(self, metrics: tuple[Metric, ...]) -> None:
        self._metrics = metrics

    def collect(self) -> Iterator[Family]:
        """Yield each family with its samples, followed by those of the process."""
        yield from map(_family, self._metrics)
        for collector in _process_collectors():
            yield from collector.collect()


@cache
def _process_collectors() -> tuple[Collector, ...]:
    return ProcessCollector(registry=None), PlatformCollector(registry=None)


def _family(metric: Metric) -> Family:
    names = sorted({name for sample in metric.samples for name in sample.labels})
    if metric.kind != "histogram":
        family = (CounterMetricFamily if metric.kind == "counter" else GaugeMetricFamily)(
            metric.name, metric.help, labels=names
        )
        for sample in metric.samples:
            if isinstance(sample, Sample):
                family.add_metric([sample.labels.get(name, "") for name in names], sample.value)
        return family
    histograms = HistogramMetricFamily(metric.name, metric.help, labels=names)
    for sample in metric.samples:
        if isinstance(sample, Histogram):
            buckets = [(_bound(bound), float(count)) for bound, count in sample.buckets]
            if not buckets or buckets[-1][0] != "+Inf":
                buckets.append(("+Inf", float(sample.count)))
            histograms.add_metric([sample.labels.get(name, "") for name in names], buckets, sample.sum)
    return histograms


def _bound(bound: float) -> str:
    return "+Inf" if bound == float("inf") else repr(float(bound))
