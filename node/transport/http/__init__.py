"""The HTTP client of health checks, webhooks and identity lookups. It accepts what Go's client accepts.

`fetch` requests a `url` and follows redirects. It connects with `dial`, `proxy` and `tls`. `client` sends one request
over a connection, and reads the response with `response_head` and `throttle`. `http2` does the same for gRPC, and for
a server that speaks only HTTP/2.
"""
