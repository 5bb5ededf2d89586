"""How the nodes of a run are deployed: their seeds, and whether they keep their identity across restarts."""

from collections.abc import Collection, Iterable, Mapping
from random import Random

from shoal.embedding.engine_thread import SUFFIX_SIZE
from shoal.node.arguments import invalid
from shoal.node.runtime.suggestion import describe_unknown
from shoal.protocol.error import InvalidRequest
from shoal.simulations.operations.machine import Machine
from shoal.simulations.report.wording import natural

TEMPORARY_SETTINGS = {"ephemeral": True, "leave_on_terminate": True}
"""What `is_temporary` implies in a real `Cluster`."""


class Deployment:
    """Configures each start of a machine. `zones` has the zone of each machine that the run begins with."""

    def __init__(
        self, zones: Mapping[str, str], seeds: Collection[str] | None, rng: Random, *, is_temporary: bool
    ) -> None:
        if type(is_temporary) is not bool:
            raise invalid("is_temporary", "True or False", is_temporary)
        if is_temporary and seeds is None:
            raise InvalidRequest(
                'a temporary node remembers no peers, so pass the seeds that your program has, as in seeds=["n1", "n2"]'
            )
        self._is_temporary = is_temporary
        self._seeds = None if seeds is None else _read_seeds(seeds, zones)
        self._rng = rng
        self._given_seeds: set[str] = set()
        """The machines whose programs were started with seeds that the script did not choose."""

    def prepare(self, starting: Iterable[Machine], everyone: Iterable[Machine]) -> None:
        """Configure the next start of some machines."""
        seeds = [machine for machine in everyone if machine.name in (self._seeds or ())]
        for machine in starting:
            if self._seeds is not None:
                is_only_seed = seeds == [machine]
                machine.settings["join"] = [] if is_only_seed else [seed.address for seed in seeds]
            if self._is_temporary:
                machine.wipe()
                machine.settings |= TEMPORARY_SETTINGS
                machine.settings["name"] = f"{machine.name}-{self._rng.randbytes(SUFFIX_SIZE).hex()}"

    def record_restart(self, names: Iterable[str]) -> None:
        """Record that the programs of some machines have started again."""
        if self._seeds is None:
            self._given_seeds.update(names)

    def describe(self) -> tuple[str, ...]:
        """Return the assumptions that a real deployment has to match."""
        if self._is_temporary:
            return ("The nodes were temporary: each start had a new identity and an empty disk.",)
        if names := ", ".join(sorted(self._given_seeds, key=natural)):
            return (f"The simulator gave {names} running machines as seeds. To test your program's own, pass seeds.",)
        return ()


def _read_seeds(seeds: Collection[str], zones: Mapping[str, str]) -> set[str]:
    is_list = isinstance(seeds, Collection) and not isinstance(seeds, str | Mapping)
    if not is_list or not all(isinstance(seed, str) for seed in seeds):
        raise invalid("seeds", 'a list of the names of machines or zones, such as ["n1", "n2"]', seeds)
    known = {*zones, *zones.values()}
    for seed in seeds:
        if seed not in known:
            raise InvalidRequest(f"seeds: {describe_unknown('machine or zone', seed, known)}")
    return {name for name, zone in zones.items() if name in seeds or zone in seeds}
