"""The JSON response types of the native API. The facade, the handlers, the client and the OpenAPI document use them.

Times are RFC 3339 in UTC (`Moment`), and durations are in seconds (`_s`).

During a rolling upgrade, the client validates the previous release's responses against these types. A new field of a
released type must therefore be `NotRequired` until the previous release sends it too.
"""
