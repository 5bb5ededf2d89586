"""The JSON response types of the native API. The facade, the handlers, the client and the OpenAPI document use them.

Times are RFC 3339 in UTC (`Moment`), and durations are in seconds (`_s`). Fields in Unix seconds remain until 1.0.

A field that is added to a released type must be `NotRequired`, because the client also validates the responses of older
agents against these types.
"""
