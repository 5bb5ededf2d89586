"""The region of a request: a Nomad forwards it to another region's servers, and refuses an unknown one."""

from typing import Final

from shoal.api.facade import Facade
from shoal.api.http.request import Query
from shoal.api.http.responses import Problem

NO_PATH: Final = "No path to region"


def check_region(view: Facade, query: Query) -> None:
    """Refuse a request for a region that no member is in; requests for all others are answered here.

    Raises:
        Problem: 500.
    """
    wanted = query.first("region")
    if wanted and wanted != view.members.local().region and wanted not in view.members.overview().leaders:
        raise Problem(500, "FAILED", NO_PATH)
