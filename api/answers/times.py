"""Field types for points in time."""

from typing import Annotated

from msgspec import Meta

Moment = Annotated[str, Meta(extra_json_schema={"format": "date-time"})]
Deprecated = {"deprecated": True}
UnixTime = Annotated[float, Meta(extra_json_schema=Deprecated)]
UnixMilliseconds = Annotated[int, Meta(extra_json_schema=Deprecated)]
