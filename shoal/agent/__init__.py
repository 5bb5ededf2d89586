"""`shoal agent`: a node as a daemon, with its listeners, signal handling and service manager.

Reading order: `run` (the life of the process; it builds the facade and attaches the listeners), `http` (the HTTP
listeners, with `tls` and `offering`), `reload`, and `dry_run` (validation without starting). `handlers` runs scripts
and webhooks. `dropped_settings` warns if a start lacks settings that the previous one had. `loading`
imports everything that the agent may run before it serves, and `libraries` leaves out what it never runs.
"""

from shoal.agent.run import run_agent

__all__ = ["run_agent"]
