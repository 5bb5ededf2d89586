"""A node's interfaces for other programs.

Reading order: `facade/` is what any front end may ask of a node, and the only part that imports `node`. `http/` has the
request pipeline and the server. `native/`, `peers/`, `consul/` and `nomad/` are the dialects, which do not import each
other; `filter/`, `metrics/` and `openapi/` are shared by them, and `ui/` is the dashboard. `app` assembles a Quart-Trio
app for each listener. `answers/` declares the native response types.
"""
