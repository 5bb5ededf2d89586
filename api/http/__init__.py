"""The HTTP machinery that all dialects share.

Reading order: `quart_app` is a listener's Quart-Trio app, which `asgi` connects to a server. Its hooks apply
`validation`, and its views run handlers through `pipeline`. A handler reads a `request`, checks its token with `auth`
and returns one of the `responses`, or raises one of the `errors`. `encoding` writes JSON, `body` reads it, `cache`
keeps responses, and `blocking` implements blocking queries. `not_found` explains a 404. `operation` describes a route
for the reference. `server/` has the servers. Load control is in `shoal.node.runtime.scheduler`.
"""
