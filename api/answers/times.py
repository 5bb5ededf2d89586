"""Field types for points in time.

The fields of type `UnixTime` and `UnixMilliseconds` are deprecated, because each repeats a `Moment`. The agent still
sends them only because the `Client` of 0.11.0 rejects a response that lacks one, and must keep working during a rolling
upgrade. They are `NotRequired` and nothing here reads them, so they can go once 0.11.0 is not the previous release.
"""

from typing import Annotated

from msgspec import Meta

Moment = Annotated[str, Meta(extra_json_schema={"format": "date-time"})]
Deprecated = {"deprecated": True}
UnixTime = Annotated[float, Meta(extra_json_schema=Deprecated)]
UnixMilliseconds = Annotated[int, Meta(extra_json_schema=Deprecated)]
