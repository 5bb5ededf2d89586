"""An agent whose data directory several releases use in turn."""

from contextlib import contextmanager

from shoal.simulations.processes.agent_process import AgentProcess


class Agent(AgentProcess):
    """An agent with its logs outside the disk under test."""

    @property
    def data_dir(self):
        return self.directory / "disk" / "data"


@contextmanager
def running(directory, command, *flags):
    agent = Agent("n1", directory, ("--profile", "local", *flags))
    agent.command = command
    try:
        agent.start()
        yield agent
    finally:
        agent.kill()
