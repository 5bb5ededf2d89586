"""The metrics routes of Consul and Nomad: the JSON of go-metrics' in-memory sink, or Prometheus text."""

from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Final, TypedDict

from shoal.api.facade import Facade
from shoal.api.facade.metric_types import Histogram, Metric, Sample
from shoal.api.http.cache import RecentResponse
from shoal.api.http.encoding import encode_json
from shoal.api.http.pipeline import RequestCounter
from shoal.api.http.responses import Response
from shoal.api.metrics.prometheus import exposition_answer, http_metrics
from shoal.node.runtime.host import wall_time

PROMETHEUS: Final = "prometheus"


class GoGauge(TypedDict):
    """The current value of a gauge."""

    Name: str
    Labels: Mapping[str, str]
    Value: float


class GoSample(TypedDict):
    """Totals since the agent started."""

    Name: str
    Labels: Mapping[str, str]
    Count: int
    Sum: float
    Rate: float
    """Per second."""
    Min: float
    Max: float
    Mean: float
    Stddev: float


class GoMetrics(TypedDict):
    """All metrics, in go-metrics format."""

    Timestamp: str
    Gauges: Sequence[GoGauge]
    Counters: Sequence[GoSample]
    Samples: Sequence[GoSample]
    Points: Sequence[str]


def metrics_version(facade: Facade) -> tuple[int, int]:
    """Return the version of the members and services that the metrics count."""
    return facade.generation, facade.catalog.newest


class Telemetry:
    """The metrics of one dialect, measured at most every `RECENT_S`."""

    def __init__(
        self, facade: Facade, counter: RequestCounter, more: Callable[[], tuple[Metric, ...]] = lambda: ()
    ) -> None:
        """`more` adds the dialect's own metrics, to the JSON format only."""
        self._text = RecentResponse(partial(metrics_version, facade), lambda: exposition_answer(facade, counter))

        def measure(is_pretty: bool) -> Response:
            now = wall_time()
            metrics = (*facade.metrics(), *http_metrics(counter), *more())
            return Response(encode_json(metrics_answer(metrics, now, now - facade.started_at), is_pretty))

        self._json = RecentResponse(partial(metrics_version, facade), measure)

    def response(self, format: str | None, is_pretty: bool) -> Response:
        """Return all metrics in the requested format."""
        if format == PROMETHEUS:
            return self._text.response()
        return self._json.response(is_pretty)


def metrics_answer(metrics: tuple[Metric, ...], now: float, uptime_s: float) -> GoMetrics:
    """Return all metrics in JSON; `now` is wall time.

    Nomad counts per ten-second interval. Here Count and Sum are totals since the start, and Rate is the mean per
    second. For a histogram, Min and Max are the bounds of the outermost non-empty buckets.
    """
    gauges: list[GoGauge] = []
    counters: list[GoSample] = []
    samples: list[GoSample] = []
    seconds = max(uptime_s, 1.0)
    for metric in metrics:
        for sample in metric.samples:
            if isinstance(sample, Histogram):
                samples.append(_sampled(metric.name, sample, seconds))
            elif metric.kind == "counter":
                counters.append(_counted(metric.name, sample, seconds))
            else:
                gauges.append({"Labels": dict(sample.labels), "Name": metric.name, "Value": sample.value})
    stamp = datetime.fromtimestamp(now, UTC).strftime("%Y-%m-%d %H:%M:%S +0000 UTC")
    return {"Counters": counters, "Gauges": gauges, "Points": [], "Samples": samples, "Timestamp": stamp}


def _counted(name: str, sample: Sample, seconds: float) -> GoSample:
    any_counted = 1.0 if sample.value else 0.0
    return {
        "Count": int(sample.value),
        "Labels": dict(sample.labels),
        "Max": any_counted,
        "Mean": any_counted,
        "Min": any_counted,
        "Name": name,
        "Rate": sample.value / seconds,
        "Stddev": 0.0,
        "Sum": sample.value,
    }


def _sampled(name: str, histogram: Histogram, seconds: float) -> GoSample:
    lowest = highest = below = 0.0
    counted = 0
    for bound, count in histogram.buckets:
        if count > counted:
            lowest = below if counted == 0 else lowest
            highest = bound if bound != float("inf") else below
        counted, below = count, bound
    return {
        "Count": histogram.count,
        "Labels": dict(histogram.labels),
        "Max": highest,
        "Mean": histogram.sum / histogram.count if histogram.count else 0.0,
        "Min": lowest,
        "Name": name,
        "Rate": histogram.sum / seconds,
        "Stddev": 0.0,
        "Sum": histogram.sum,
    }
