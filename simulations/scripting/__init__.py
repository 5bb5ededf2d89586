"""`shoal.testing.simulate`: users' scripts on the whole nodes of `simulations.operations`.

Reading order:

* `run` is the entry point. It uses `arguments`, `config_file`, `hints`, `progress` and `log_labels`.
* `simulation` is what a script can do, through `steps`, `topology`, `deployment` and `checks`.
* `programs` runs users' code. An `asyncio_process` has an `asyncio_loop` and an `asyncio_bridge` to its node.
* `observer` compares the nodes' `lookups` with the `truth`. It keeps a `tally` of each `fault`, and a `timeline`.
  `node_names` maps members to machines.
* `result` and `page` present them.
"""
