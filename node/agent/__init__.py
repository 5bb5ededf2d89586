"""`shoal agent`: a node with its HTTP API, signals and service manager.

The one package that joins `node` and `api`. `run` is the life of the process, `http` its listeners. `view`, `catalog`,
`services`, `external`, `peers`, `tokens` and `licensing` satisfy the protocols of `api.facade`; `explain` words the
evidence about a member, `metrics` measures.
"""

from shoal.node.agent.run import run_agent

__all__ = ["run_agent"]
