"""Members' reports for the status of a node in memory, and the findings that follow."""

import time

from msgspec.structs import replace

from shoal.api.facade.status.report import Report
from tests.api.http_client import fetch

PATH = "/v1/cluster/status"
HEALTHY = Report(0, "lan", 3, 4, 10, "")


def reporting(skew_s=0, **changes):
    return lambda *_: replace(HEALTHY, time=time.time() + skew_s, **changes).encode()


async def findings(view):
    found = (await fetch(view, "GET", PATH)).json["findings"]
    return [(one["kind"], one["severity"], *one["members"], *one["services"]) for one in found]
