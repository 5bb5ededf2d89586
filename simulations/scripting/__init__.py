"""`shoal.testing.simulate`: users' scripts on the whole nodes of `simulations.operations`.

Reading order: `run` (the entry point), `simulation` (what a script can do), `arguments` (settings, zones and links) and
`progress`. `observer` measures each fault against the `truth`, with the help of `lookups`, and produces a `result`.
"""
