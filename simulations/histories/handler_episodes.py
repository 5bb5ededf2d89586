"""Histories in which a member comes or goes at the worst moment for the handlers of a load balancer's host."""

from collections.abc import Callable
from random import Random

from shoal.simulations.histories import bounds
from shoal.simulations.histories.history import History, Step

SIZE = 4
"""The balancer's host, and three others. Two of those can depart without making it doubt its view."""
SETTLE_S = bounds.RECOVERY + 1
STALL_S = 25
"""Long enough for a verdict."""


def handler_history(seed: int) -> History:
    """Return a history with every episode once. Each chooses its hosts anew, and leaves all of them running."""
    rng = Random(f"handler history {seed}")
    steps: list[Step] = []
    for episode in rng.sample(EPISODES, len(EPISODES)):
        names = rng.sample([f"n{number + 1}" for number in range(SIZE)], SIZE)
        text = f"{episode(rng, *names[:3])}; wait {SETTLE_S}; start {' '.join(sorted(names))}; wait 8"
        steps += map(Step.parse, text.split(";"))
    return History("lan", SIZE, tuple(steps), is_seeded=True, handler_queue=rng.choice((1, 2)))


def _kill(rng: Random, balancer: str) -> str:
    return f"{rng.choice(('crash', 'lose'))} {balancer}; start {balancer}"


def leave_after_sigterm(_: Random, balancer: str, server: str, _other: str) -> str:
    """The stopping agent still hears of the leave, but starts no more scripts."""
    return f"stop-then-leave {balancer} {server}; start {balancer}"


def kill_during_hold(rng: Random, balancer: str, server: str, other: str) -> str:
    """Further member events extend the hold, so that the node has stored the departure when it is killed."""
    return f"leave {server}; {f'tag {other}; wait 0.6; ' * rng.randint(2, 3)}{_kill(rng, balancer)}"


def kill_behind_slow_run(rng: Random, balancer: str, server: str, other: str) -> str:
    """One departure is being handled and another waits, when the agent is killed or stopped."""
    end = rng.choice((_kill(rng, balancer), _kill(rng, balancer), f"restart {balancer}"))
    return f"stall-handlers {STALL_S} {balancer}; leave {other}; wait 2; crash {server}; wait 18; {end}"


def restart_after_rebuild(rng: Random, balancer: str, server: str, _other: str) -> str:
    """The node remembers two members with one name and address."""
    return f"{rng.choice(('rebuild', 'recreate'))} {server}; wait {rng.choice((0.5, 1, 2))}; restart {balancer}"


def reload_with_other_tags(_: Random, balancer: str, server: str, _other: str) -> str:
    """The members that matched must depart, and others must join."""
    return f"recreate {server}; wait 8; tag {server}; wait 4; retag-handlers {balancer}"


def overflow(_: Random, balancer: str, server: str, other: str) -> str:
    """More happens during a stall than the queues hold."""
    changes = f"leave {server}; wait 2; renumber {other}; wait 2; start {server}; wait 2; leave {other}"
    return f"stall-handlers 12 {balancer}; {changes}; wait 10"


def rejoin(rng: Random, balancer: str, server: str, _other: str) -> str:
    """A member goes while the balancer's host is out of the cluster, and has forgotten it."""
    return f"leave {balancer}; {rng.choice(('leave', 'lose'))} {server}; wait 12; start {balancer}"


EPISODES: tuple[Callable[[Random, str, str, str], str], ...] = (
    leave_after_sigterm,
    kill_during_hold,
    kill_behind_slow_run,
    restart_after_rebuild,
    reload_with_other_tags,
    overflow,
    rejoin,
)
