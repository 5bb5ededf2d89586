"""The HTTP client for an agent. `shoal.client` exports it, and the command line is built on it.

Reading order: `http` (`Client`, with a typed method for each route), `typed` (validation), `async_client`, `exchange`
(one request and its limits), `deadline`, `response` and `error`, `server_event`, `event_feed` and `stream` (streaming),
`token_file` and `tls` (credentials), `local_agent`, `waiting`, `members` (the fields that tables show).
"""
