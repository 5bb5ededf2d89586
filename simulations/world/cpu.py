"""An optional CPU model, in which all processes share a few cores and every message takes time.

Without it, engines are infinitely fast, so the protocol's own traffic can never delay an ack. With it, a process pays
for each step afterward: it queues for a core, round-robin, and is paused until the work is done. Meanwhile its input
queues up and its timers become overdue. An idle process handles its first input at once, as schedulers favor processes
that have slept.

    world.cpu = Cpu(world, cores=2)
    world.cpu = Cpu(world, cores=1, slowdown=100, only=node)    # a container that is limited to 10 millicores
"""

from dataclasses import dataclass
from heapq import heapreplace

from shoal.node.transport.udp import BATCH_MAX
from shoal.protocol.swim.effects import Changed, Dial, Effect, Send, StreamSend, StreamVerdict
from shoal.simulations.world.node import Node
from shoal.simulations.world.world import World

INPUT_S = 0.000_2
"""CPU time to wake up and handle one input. The costs are estimates for an agent whose caches are cold because it
shares its core. They add up to the 1 ms/s that each of 200 idle agents uses."""
CLAIM_S = 0.000_03
"""Per claim received."""
ACCEPT_S = 0.000_5
"""To accept a connection, even if its dialer has already closed it."""
EFFECT_S: dict[type, float] = {
    Send: 0.000_15,
    Changed: 0.000_6,  # a signature check, a log line and an event
    Dial: 0.001,
    StreamVerdict: 0.002,  # one side of a handshake
    StreamSend: 0.001,
}
SLICE_S = 0.003
"""How long a process keeps a core, as in Linux."""


@dataclass(slots=True)
class _Runnable:
    """A process that is running or waiting for a core."""

    node: Node
    life: int
    since: float
    owed_s: float
    """Work that has not been assigned to a core yet."""
    input_count: int = 0
    """Inputs handled since its timers were last served."""


class Cpu:
    """The cores that all nodes of a world share."""

    def __init__(self, world: World, cores: int, slowdown: float = 1.0, only: Node | None = None) -> None:
        """`slowdown` multiplies all CPU times, so that a small cluster can stand in for a large one.

        With `only`, the other nodes stay infinitely fast.
        """
        self._only = only
        self._world = world
        self.slowdown = slowdown
        self._free_at = [0.0] * cores
        """A heap of the times at which the cores finish their assigned work."""
        self._runnable: dict[Node, _Runnable] = {}
        self.busy_s = 0.0
        """The work assigned so far, in virtual seconds per core."""

    def charge_step(self, node: Node, effects: list[Effect], claim_count: int) -> None:
        """Charge a process for one call of its engine."""
        cost_s = INPUT_S + CLAIM_S * claim_count
        for effect in effects:
            cost_s += EFFECT_S.get(type(effect), 0.0)
        self.charge(node, cost_s)

    def charge_accept(self, node: Node) -> None:
        """Charge a process for accepting a connection."""
        self.charge(node, ACCEPT_S)

    def is_busy(self, node: Node) -> bool:
        """Return whether a process has work left."""
        process = self._runnable.get(node)
        return process is not None and process.life == node.life

    def charge(self, node: Node, cost_s: float) -> None:
        """Keep a process busy until it has had this much CPU time."""
        if self._only is not None and node is not self._only:
            return
        process = self._runnable.get(node)
        if process is not None and process.life == node.life:
            process.owed_s += cost_s
        else:
            process = self._runnable[node] = _Runnable(node, node.life, self._world.now, cost_s)
            self._assign_slice(process)

    def _assign_slice(self, process: _Runnable) -> None:
        slice_s = min(process.owed_s, SLICE_S)
        process.owed_s -= slice_s
        ends_at = max(self._world.now, self._free_at[0]) + slice_s * self.slowdown
        heapreplace(self._free_at, ends_at)
        self.busy_s += slice_s * self.slowdown / len(self._free_at)
        process.node.paused_until = max(process.node.paused_until, ends_at)
        self._world.schedule.plan(ends_at, self._resume, process)

    def _resume(self, process: _Runnable) -> None:
        if process.life != process.node.life:
            return
        process.node.longest_busy_s = max(process.node.longest_busy_s, self._world.now - process.since)
        while process.owed_s < SLICE_S and self._step(process):
            pass
        if process.owed_s:
            self._assign_slice(process)
        else:
            del self._runnable[process.node]
            self._world.rearm(process.node)

    def _step(self, process: _Runnable) -> bool:
        """Handle one input, or else return False. As in the real driver, timers wait for a batch of queued inputs."""
        node, now = process.node, self._world.now
        if now < node.paused_until:
            return False
        queue = node.held or node.backlog  # a block may have ended while the process waited for a core
        has_input = bool(queue) and not node.is_stalled(now)
        due = node.engine.next_deadline()
        if due is not None and due <= node.now(now) and (not has_input or process.input_count >= BATCH_MAX):
            process.input_count = 0
            if has_input:
                node.engine.handle_backlog(node.now(now))
            self._world.perform(node, "timer", node.engine.handle_timer(node.now(now)))
            return True
        if has_input:
            process.input_count += 1
            handler, argument = queue.popleft()
            handler(argument)
        return has_input
