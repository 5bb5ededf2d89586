"""The HTTP machinery that all dialects share.

Reading order: `quart_app` is a listener's Quart-Trio app, which `asgi` connects to a server, using `upload` to receive
bodies. Its hooks apply `validation`, and its views run handlers through `pipeline`. Once `auth` has admitted a
`request`, a handler reads it and returns one of the `responses`, or raises one of the `errors`. `encoding` writes JSON,
`body` reads it, `cache` keeps responses, and `blocking` implements blocking queries. `not_found` explains a 404.
`operation` declares a route and its scope. `server/` has the servers. Load control is in
`shoal.node.runtime.scheduler`, and the memory budget in `shoal.api.facade.client_memory`.
"""
