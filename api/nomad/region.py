"""The `region` parameter. Nomad forwards a request to that region's servers; here any node serves every region."""

from typing import Final

from shoal.api.facade import Facade
from shoal.api.http.request import Query
from shoal.api.http.responses import Problem

NO_PATH: Final = "No path to region"


def check_region(facade: Facade, query: Query) -> None:
    """Validate the requested region.

    Raises:
        Problem: 500 if no member is in it.
    """
    wanted = query.first("region")
    if wanted and wanted != facade.members.local().region and wanted not in facade.members.overview().leaders:
        raise Problem(500, "FAILED", NO_PATH)
