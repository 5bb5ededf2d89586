"""Metric values and their constructors, independent of any exposition format."""

from collections.abc import Iterator, Mapping
from itertools import accumulate
from typing import Literal

import msgspec

from shoal.protocol.distribution import Distribution


class Sample(msgspec.Struct, frozen=True):
    """One value of a metric."""

    value: float
    labels: Mapping[str, str] = msgspec.field(default_factory=dict)


class Histogram(msgspec.Struct, frozen=True):
    """One histogram series."""

    buckets: tuple[tuple[float, int], ...]
    """Pairs of upper bound and cumulative count, in ascending order."""
    count: int
    sum: float
    labels: Mapping[str, str] = msgspec.field(default_factory=dict)

    @classmethod
    def of(cls, distribution: Distribution, labels: Mapping[str, str] | None = None) -> Histogram:
        """Return a distribution as a histogram."""
        buckets = tuple(zip(distribution.bounds, accumulate(distribution.counts), strict=False))
        return cls(buckets, sum(distribution.counts), distribution.total, labels or {})


class Metric(msgspec.Struct, frozen=True):
    """A metric family; a counter's name ends in `_total`."""

    name: str
    help: str
    kind: Literal["gauge", "counter", "histogram"]
    samples: tuple[Sample | Histogram, ...]


Row = tuple[*tuple[str, ...], int]
"""The values of a sample's labels, followed by its own value."""


class LargeGauge(msgspec.Struct, frozen=True):
    """A gauge whose samples are made as they are written. Holding them all would trigger full garbage collections."""

    name: str
    help: str
    labels: tuple[str, ...]
    rows: Iterator[Row]


def gauge(name: str, help: str, value: float, labels: Mapping[str, str] | None = None) -> Metric:
    """Return a gauge with one series."""
    return Metric(name, help, "gauge", (Sample(float(value), labels or {}),))


def gauge_by(name: str, help: str, label: str, values: Mapping[str, float]) -> Metric:
    """Return a gauge with a series for each value of a label."""
    return Metric(name, help, "gauge", tuple(Sample(float(value), {label: key}) for key, value in values.items()))


def counter(name: str, help: str, value: float) -> Metric:
    """Return a counter with one series."""
    return Metric(name, help, "counter", (Sample(float(value)),))


def counter_by(name: str, help: str, label: str, values: Mapping[str, float]) -> Metric:
    """Return a counter with a series for each value of a label."""
    return Metric(name, help, "counter", tuple(Sample(float(value), {label: key}) for key, value in values.items()))


def histogram(name: str, help: str, distribution: Distribution) -> Metric:
    """Return a histogram with one series."""
    return Metric(name, help, "histogram", (Histogram.of(distribution),))
