"""Field types for points in time."""

from typing import Annotated

from msgspec import Meta

Moment = Annotated[str, Meta(extra_json_schema={"format": "date-time"})]
"""Not imported from `api.http.encoding`, which would make every client load Trio."""
Deprecated = {"deprecated": True}
UnixTime = Annotated[float, Meta(extra_json_schema=Deprecated)]
UnixMilliseconds = Annotated[int, Meta(extra_json_schema=Deprecated)]
