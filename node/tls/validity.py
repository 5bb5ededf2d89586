"""When clients accept a certificate or a chain, and when its expiry is reported. Times are Unix seconds."""

from collections.abc import Iterable
from typing import Final, Self

import msgspec

from shoal.protocol.license.utc_time import DAY_S

NOTICE_S_MAX: Final = 14 * DAY_S
NOTICE_SHARE: Final = 1 / 4
"""The last part of a certificate's life, in which it is reported. Most renewal tools act when a third is left."""

LEAF: Final = "the HTTPS certificate"


class Bound(msgspec.Struct, frozen=True, order=True):
    """One end of a validity period."""

    at: float
    certificate: str
    """Describes the certificate that has this date, for messages."""


class Notice(msgspec.Struct, frozen=True, order=True):
    """From when on an expiry is reported."""

    at: float
    expiry: Bound


class Validity(msgspec.Struct, frozen=True):
    """A validity period. A chain's is empty if one of its certificates expires before another begins."""

    start: Bound
    end: Bound
    notice: Notice
    """In a chain, the first notice need not belong to the first expiry, because the lifetimes differ."""

    @classmethod
    def of(cls, certificate: str, valid_from: float, expires_at: float, notice_s: float | None = None) -> Self:
        """Return the period of one certificate. By default, the notice follows from its lifetime."""
        if notice_s is None:
            notice_s = min(NOTICE_S_MAX, max(0.0, expires_at - valid_from) * NOTICE_SHARE)
        end = Bound(expires_at, certificate)
        return cls(Bound(valid_from, certificate), end, Notice(expires_at - notice_s, end))

    @property
    def notice_s(self) -> float:
        """How long before the end the expiry is reported."""
        return self.end.at - self.notice.at

    def remaining_s(self, now: float) -> float:
        """Return the time until the end. Outside the period, it is the negative distance to the violated bound."""
        if now < self.start.at and now < self.end.at:
            return now - self.start.at
        return self.end.at - now

    def intersect(self, other: Validity) -> Validity:
        """Return the period in which both are valid."""
        return Validity(max(self.start, other.start), min(self.end, other.end), min(self.notice, other.notice))


def period_at(alternatives: Iterable[Validity], now: float) -> Validity | None:
    """Return the unbroken period around `now` in which any alternative is valid, or else the nearest one."""
    merged: list[Validity] = []
    for one in sorted(alternatives, key=lambda one: one.start):
        if merged and one.start.at <= merged[-1].end.at:
            last = merged.pop()
            merged.append(Validity(last.start, max(last.end, one.end), max(last.notice, one.notice)))
        else:
            merged.append(one)
    return max(merged, key=lambda one: one.remaining_s(now), default=None)
