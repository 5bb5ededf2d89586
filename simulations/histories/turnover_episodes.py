"""Histories in which hosts are replaced until no original is left, while external entries are written through them.

Names and addresses are reused. Some hosts are parked or have their disks saved, and return when they are out of date.
"""

from dataclasses import replace
from random import Random

from shoal.simulations.histories import bounds
from shoal.simulations.histories.history import NODES_MAX, History, Operation, Step
from shoal.simulations.operations.machine import DATACENTERS

SIZES = ((2,), (3,), (3,), (4,), (5,))
SITE_SIZES = ((1, 2), (1, 2), (2, 2), (2, 2), (1, 3), (2, 1), (1, 2, 1))
"""The number of hosts in each datacenter. Three datacenters are rare, because they take much CPU time to read."""
PROFILES = ("lan", "lan", "lan", "wan", "local")
SKEWED_SHARE = 0.2
LOSSY_SHARE = 0.15
LOSS_PERCENT = 5
ENTRY_COUNT = 3
"""In each datacenter."""
REMOTE_WRITE_SHARE = 0.15
"""How many writes go through a host in another datacenter."""
EPISODE_COUNTS = (2, 4)
"""Before the remaining originals are replaced."""
ABSENCES_DAYS = (2, 45, 120)

Waits = dict[tuple[float, float], int]
"""The weight of each range of probe intervals."""
AFTER_WRITE: Waits = {(0, 0): 1, (3, 5): 4}
BEFORE_VERDICT: Waits = {(0, 0): 2, (0.1, 2): 1}
AFTER_VERDICT: Waits = {(12, 20): 5, (bounds.REAP + 15, bounds.REAP + 20): 1}
BETWEEN_EPISODES: Waits = {(0.1, 3): 1, (6, 10): 3, (bounds.RECOVERY + 3, bounds.RECOVERY + 8): 3}
SETTLED: Waits = {(bounds.RECOVERY + 3, bounds.RECOVERY + 8): 1}

_ENDINGS = (Operation.LEAVE, Operation.SCALE_DOWN, Operation.CRASH, Operation.LOSE)


def turnover_history(seed: int) -> History:
    """Return a history of turnover. Consecutive seeds begin with each episode in order."""
    rng = Random(f"turnover history {seed}")
    first = _EPISODES[seed % len(_EPISODES)]
    has_sites = first is _Script.boot_without_uplink or rng.choice((False, False, True))
    script = _Script(rng, rng.choice(SITE_SIZES if has_sites else SIZES))
    script.begin()
    for episode in (first, *rng.choices(_EPISODES, k=rng.randint(*EPISODE_COUNTS) - 1)):
        episode(script)
        script.wait(BETWEEN_EPISODES)
        script.write_some()
    script.replace_originals()
    script.bring_back_stale_hosts()
    script.boot_old_disk()
    return script.history()


class _Script:
    """Collects the steps. Between episodes, every link works and every datacenter has a running host."""

    def __init__(self, rng: Random, sizes: tuple[int, ...]) -> None:
        seeding = rng.choice(("when needed", "seeded", "seeded"))
        self._cluster = History(
            profile=rng.choice(PROFILES),
            nodes=sum(sizes),
            is_seeded=seeding == "seeded",
            is_skewed=rng.random() < SKEWED_SHARE,
            has_drill=True,
        )
        self._rng = rng
        self._steps: list[Step] = []
        self._sites = DATACENTERS[: len(sizes)]
        placement = [site for site, size in zip(self._sites, sizes, strict=True) for _ in range(size)]
        self._site_of = {f"n{number + 1}": site for number, site in enumerate(placement)}
        """Every machine so far."""
        self._running = list(self._site_of)
        self._originals = set(self._running)
        self._parked: list[str] = []
        self._saved: list[str] = []
        self._recreated: list[str] = []
        self._writers: dict[tuple[int, str], str] = {}
        """The host through which each registered entry was last written, by number and datacenter."""

    def history(self) -> History:
        def machines_in(site: str) -> tuple[str, ...]:
            return tuple(name for name, one in self._site_of.items() if one == site)

        return replace(self._cluster, steps=tuple(self._steps), in_dc2=machines_in("dc2"), in_dc3=machines_in("dc3"))

    # --- the frame ------------------------------------------------------------------------------

    def begin(self) -> None:
        """Register entries in every datacenter, and perhaps lose packets from here on."""
        for site in self._sites:
            for number in self._rng.sample(range(1, ENTRY_COUNT + 1), 2):
                self._write(Operation.PUT_ENTRY, number, site)
        self.wait({(3, 5): 1})
        if self._cluster.profile != "local" and self._rng.random() < LOSSY_SHARE:
            self._add(Operation.DROP, amount=LOSS_PERCENT)

    def replace_originals(self) -> None:
        """Replace each host that has run from the start."""
        while originals := [name for name in self._running if name in self._originals]:
            self._replace(self._rng.choice(originals))
            self.wait(BETWEEN_EPISODES)
            if self._rng.choice((False, True)):
                self.write_some()

    def bring_back_stale_hosts(self) -> None:
        """Return the parked hosts and restore the saved ones, perhaps after months, and then replace them too."""
        if not self._parked and not self._saved:
            return
        self.write_some()
        self._skip_days()
        returned = [self._return_stale_host() for _ in (*self._parked, *self._saved)]
        self._originals.update(returned)
        self.replace_originals()

    def boot_old_disk(self) -> None:
        """Boot a host that was replaced under its name. This takes a machine, so no host may be added afterward."""
        if names := [name for name in self._running if name in self._recreated]:
            self._add(Operation.HEAL)
            self._add(Operation.SKIP_DAYS, amount=self._rng.choice(ABSENCES_DAYS))
            self.wait(SETTLED)
            self._add(Operation.BOOT_OLD, self._rng.choice(names))

    # --- episodes -------------------------------------------------------------------------------

    def replace_host(self) -> None:
        """Replace a host in any way."""
        self._replace(self._choose_writer())

    def recreate_host(self) -> None:
        """Start a host with an empty data directory as soon as it has stopped."""
        self._recreate(self._choose_writer())

    def prune_early(self) -> None:
        """Prune a host before its verdict."""
        name = self._choose_writer()
        self._ensure_neighbor(name)
        self._remove(self._rng.choice((Operation.SCALE_DOWN, Operation.CRASH, Operation.LOSE)), name)
        self.wait(BEFORE_VERDICT)
        self._add(Operation.PRUNE, self._rng.choice(self._running))
        self._add_host(self._site_of[name])

    def shut_down(self) -> None:
        """End all nodes together. Some never return."""
        gone = self._choose_writer()
        self._ensure_neighbor(gone)
        self._add(self._rng.choice((Operation.SCALE_DOWN, Operation.LOSE)), *self._running)
        self._running.remove(gone)
        other = self._rng.choice(self._running)
        is_dispensable = bool(self._neighbors(other))
        if is_dispensable and self._rng.choice((False, True)):
            self._running.remove(other)
        self.wait({(3, 30): 1})
        self._skip_days()
        self._start_in_any_order(self._running)
        self.wait({(bounds.DOUBT + 15, bounds.DOUBT + 20): 1})
        self._add_host(self._site_of[gone])

    def boot_without_uplink(self) -> None:
        """Retire a host, and later start its datacenter while that is cut off."""
        name = self._choose_writer(self._rng.choice(self._sites[1:] or self._sites))
        self._ensure_neighbor(name)
        site = self._neighbors(name)
        self._remove(self._rng.choice((Operation.LEAVE, Operation.LEAVE, Operation.SCALE_DOWN)), name)
        self.wait(SETTLED)
        self._add(self._rng.choice((Operation.STOP, Operation.LOSE)), *site)
        self._add(Operation.SPLIT, *site)
        self._start_in_any_order(site)
        self.wait(SETTLED)
        self.write_some()
        self._add(Operation.HEAL, *site)
        self.wait(SETTLED)

    def park_host(self) -> None:
        """Turn a host off, and change the entries that it has. It returns soon, or when no original is left."""
        name = self._choose_writer()
        self._ensure_neighbor(name)
        self._remove(self._rng.choice((Operation.SCALE_DOWN, Operation.LOSE, Operation.LEAVE)), name)
        self._parked.append(name)
        self.wait(AFTER_VERDICT)
        if self._rng.choice((False, False, True)):
            self._add(Operation.PRUNE, self._rng.choice(self._running))
        self._outdate(name)

    def save_host(self) -> None:
        """Save a host's disk, and change the entries on it. It is restored soon, or when no original is left."""
        name = self._choose_writer()
        self._ensure_neighbor(name)
        self._add(self._rng.choice((Operation.SNAPSHOT, Operation.BACKUP)), name)
        if name not in self._saved:
            self._saved.append(name)
        self._outdate(name)

    # --- hosts ----------------------------------------------------------------------------------

    def _replace(self, name: str) -> None:
        rng = self._rng
        reused = rng.choice(("nothing", "nothing", "address", "name", "both"))
        if reused in ("name", "both") or len(self._site_of) >= NODES_MAX - 1:
            self._recreate(name, moves=reused == "name")
            return
        self._ensure_neighbor(name)
        adds_first = reused == "nothing" and rng.choice((False, True))
        if adds_first:
            self._add_host(self._site_of[name])
            self.wait(BETWEEN_EPISODES)
        self._remove(rng.choice(_ENDINGS), name)
        self.wait(rng.choice((BEFORE_VERDICT, AFTER_VERDICT)))
        if cleanup := rng.choice((None, Operation.FORCE_LEAVE, Operation.PRUNE)):
            self._add(cleanup, rng.choice(self._running))
        if not adds_first:
            self._add_host(self._site_of[name], address_of=name if reused == "address" else "")

    def _recreate(self, name: str, *, moves: bool = False) -> None:
        self._ensure_neighbor(name)
        if moves:
            self._add(Operation.RENUMBER, name)
        if ending := self._rng.choice((None, None, *_ENDINGS)):
            self._add(ending, name)
        self._add(Operation.RECREATE, name)
        self._recreated.append(name)
        self._originals.discard(name)

    def _remove(self, ending: Operation, name: str) -> None:
        self._add(ending, name)
        self._running.remove(name)

    def _add_host(self, site: str, address_of: str = "") -> None:
        if len(self._site_of) == NODES_MAX:
            return
        name = f"n{len(self._site_of) + 1}"
        self._site_of[name] = site
        self._running.append(name)
        self._steps.append(Step(Operation.REPLACE, (address_of,)) if address_of else Step(Operation.ADD))

    def _ensure_neighbor(self, name: str) -> None:
        """Nothing is promised once a datacenter has lost its last disk."""
        if not self._neighbors(name):
            self._add_host(self._site_of[name])
            self.wait(BETWEEN_EPISODES)

    def _start_in_any_order(self, names: list[str]) -> None:
        if self._rng.choice((False, True)):
            self._add(Operation.START, self._rng.choice(names))
            self.wait({(0.1, 15): 1})
        self._add(Operation.START, *names)

    def _outdate(self, name: str) -> None:
        for _ in range(2):
            self._change_entry(self._site_of[name])
        self.wait({(3, 5): 1})
        if self._rng.choice((False, False, True)):
            self._skip_days()
            self._return_stale_host()

    def _return_stale_host(self) -> str:
        """Bring back one host. It may be cut off at first, or be the first to start after a shutdown."""
        rng = self._rng
        is_parked = rng.randrange(len(self._parked) + len(self._saved)) < len(self._parked)
        name = (self._parked if is_parked else self._saved).pop(0)
        others = [one for one in self._running if one != name]
        circumstance = rng.choice(("connected", "connected", "cut off", "first"))
        if circumstance == "cut off":
            self._add(Operation.SPLIT, name)
        elif circumstance == "first":
            self._add(rng.choice((Operation.STOP, Operation.LOSE)), *others)
        self._add(Operation.START if is_parked else Operation.RESTORE, name)
        self._running = [*others, name]
        if circumstance != "connected":
            self.wait({(3, 30): 1})
        if circumstance == "cut off":
            self._add(Operation.HEAL, name)
        elif circumstance == "first":
            self._add(Operation.START, *others)
        self.wait(SETTLED)
        return name

    def _neighbors(self, name: str) -> list[str]:
        return [one for one in self._hosts_in(self._site_of[name]) if one != name]

    def _hosts_in(self, site: str) -> list[str]:
        return [name for name in self._running if self._site_of[name] == site]

    def _choose_writer(self, site: str = "") -> str:
        """Return a running host, if possible one through which an entry was last written."""
        hosts = (self._hosts_in(site) if site else []) or self._running
        writers = [name for name in hosts if name in self._writers.values()]
        return self._rng.choice(writers or hosts)

    # --- entries --------------------------------------------------------------------------------

    def write_some(self) -> None:
        """Change one or two entries. The next step may follow before the other hosts have them."""
        for _ in range(self._rng.randint(1, 2)):
            self._change_entry(self._rng.choice(self._sites))
        self.wait(AFTER_WRITE)

    def _change_entry(self, site: str) -> None:
        """Update, deregister or register. One entry of each datacenter stays registered, so that a loss shows."""
        number = self._rng.randint(1, ENTRY_COUNT)
        registered = [one for one, other_site in self._writers if other_site == site]
        is_removal = number in registered and len(registered) > 1 and self._rng.choice((False, True, True))
        self._write(Operation.DELETE_ENTRY if is_removal else Operation.PUT_ENTRY, number, site)

    def _write(self, operation: Operation, number: int, site: str) -> None:
        if not (hosts := self._hosts_in(site)):
            return
        local = self._rng.choice(hosts)
        writer = self._rng.choice(self._running) if self._rng.random() < REMOTE_WRITE_SHARE else local
        names = (writer,) if self._site_of[writer] == site else (writer, local)
        self._steps.append(Step(operation, names, amount=number))
        if operation is Operation.PUT_ENTRY:
            self._writers[number, site] = writer
        else:
            del self._writers[number, site]

    # --- steps ----------------------------------------------------------------------------------

    def wait(self, waits: Waits) -> None:
        """Let a random time pass."""
        [(least, most)] = self._rng.choices(list(waits), list(waits.values()))
        if most:
            seconds = round(self._rng.uniform(least, most) * self._cluster.interval_s, 1)
            self._steps.append(Step(Operation.WAIT, seconds=seconds))

    def _skip_days(self) -> None:
        if self._rng.choice((False, True, True)):
            self._add(Operation.SKIP_DAYS, amount=self._rng.choice(ABSENCES_DAYS))
            self.wait({(3, 6): 1})

    def _add(self, operation: Operation, *names: str, amount: int = 0) -> None:
        self._steps.append(Step(operation, names, amount=amount))


_EPISODES = (
    _Script.recreate_host,
    _Script.shut_down,
    _Script.boot_without_uplink,
    _Script.prune_early,
    _Script.park_host,
    _Script.save_host,
    _Script.replace_host,
)
"""Their number has no factor in common with `TURNOVER_EVERY`, so that a campaign begins with each of them."""
