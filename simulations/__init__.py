"""The simulator runs the unmodified `protocol` engine against a simulated clock, network and faults.

Reading order:

* `world`: nodes, a faulty network and a virtual clock. All randomness comes from one seed.
* `faults`: actions on a world, as data. `plan`: the faults and conditions that make a run reproducible.
* `scenario`: generates a plan from a seed and states what must hold. `scenarios` is the catalog.
* `run`: executes a plan under `checkers`, while `recorder` builds a `result`. `replay` builds the command that repeats
  a run, and `tracer` logs it line by line.
* `campaign`: many runs across cores or machines. `shrink`: minimizes a failing plan.
* `report`: an HTML page with plots. `experiments`: reproductions of papers. `processes`: scenarios with real agents.
* `operations`: whole nodes instead of engines, checked through their front ends.
* `histories`: a fuzzer that runs random faults and operator actions on those, under an oracle.
* `scripting`: `shoal.testing.simulate`, which runs users' scripts on whole nodes.
* `cli`: the command line, `python -m simulations`.

A world has nodes, a plan has faults, and a run has a result with a digest, counts and violations.
"""
