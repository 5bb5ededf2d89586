"""A history: a cluster and the operations on it, as one line of text.

    lan 3; stop n2 n3; wait 90; restart n1

The first part gives the profile, the initial number of nodes, and any of these options:

    seeded             Every start has all other machines as seeds. By default, only a node that has not joined does.
    shared-seeds       Every start has the first addresses of n1, n2 and n3 as seeds, even before those machines run.
    first-seed         n1 never has seeds, and is the seed of every other start, as in the README.
    skewed             The machines' wall clocks differ by seconds to a day.
    drill              After the last step, the hosts of every service lose power, and the survivors must page.
    balancers          A load balancer reads the lists of services at every node, and their errors must end.
    host-timeout=60    `--host-timeout` on all nodes, in seconds.
    restart-grace=30   Likewise.
    link-timeout=30    Likewise.
    reap-after=600     Likewise. The default is 60 probe intervals.
    catalog-limit=90   The catalog holds this many entries.
    handler-queue=1    The queues of the `[[handler]]` tables hold this many events.
    dc2=n3,n4          These machines, present or future, are in the datacenter dc2. The others are in dc1.
    dc3=n5             Likewise.
    ephemeral=n3,n4    These machines, present or future, run with `--ephemeral`.
    dial-only=n3,n4    These run with `--dial-only`, each behind a router of its own. They are nobody's seeds.
    no-services=n1     These start without any service.
    bystander=n5       These offer no service. Their troubles must not affect the other machines.

A step acts on all its machines at once. It skips those that it does not apply to, so any part of a history is valid.
It may also name the initial machines by their position on the relay ring, as r1, r2, ... (see `ranks`).
"""

import re
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Self

from shoal.protocol.error import InvalidRequest
from shoal.simulations.histories.bounds import PROFILES, REAP, Timeouts
from shoal.simulations.histories.entries import Entry
from shoal.simulations.operations.machine import DATACENTERS

NODES_MAX = 18
GENERATED_NODES_MAX = 8
"""Most random histories stay small, because the CPU time of a sample grows with the square of the size."""
WAIT_MAX_S = 86_400
TIMEOUT_MAX_S = 600
CATALOG_LIMIT_MAX = 9_999
REAP_AFTER_MAX_S = 3_600
SHARED_SEED_COUNT = 3
MACHINE_NAMES = frozenset(f"n{number + 1}" for number in range(NODES_MAX))
_RANKS = frozenset(f"r{number + 1}" for number in range(NODES_MAX))
_SWITCHES = {
    "seeded": "is_seeded",
    "shared-seeds": "shares_seeds",
    "first-seed": "has_first_seed",
    "skewed": "is_skewed",
    "drill": "has_drill",
    "balancers": "has_balancers",
}
_NUMBERS = {
    "host-timeout": "host_timeout_s",
    "restart-grace": "restart_grace_s",
    "link-timeout": "link_timeout_s",
    "reap-after": "chosen_reap_after_s",
    "catalog-limit": "catalog_limit",
    "handler-queue": "handler_queue",
}
_NUMBERS_MAX = {"reap-after": REAP_AFTER_MAX_S, "catalog-limit": CATALOG_LIMIT_MAX}
MACHINE_LISTS = {
    "dc2": "in_dc2",
    "dc3": "in_dc3",
    "ephemeral": "ephemeral",
    "dial-only": "devices",
    "no-services": "without_services",
    "bystander": "bystanders",
}
"""Each option's field of `History`."""


class Operation(StrEnum):
    """What a step does. README.md describes each."""

    ADD = "add"
    START = "start"
    STOP = "stop"
    RESTART = "restart"
    CRASH = "crash"
    REBOOT = "reboot"
    RENUMBER = "renumber"
    REBUILD = "rebuild"
    LEAVE = "leave"
    SCALE_DOWN = "scale-down"
    LOSE = "lose"
    FORCE_LEAVE = "force-leave"
    PAUSE = "pause"
    RESUME = "resume"
    CUT = "cut"
    CUT_DC = "cut-dc"
    SLOW = "slow"
    SLOW_DC = "slow-dc"
    MTU = "mtu"
    SPLIT = "split"
    BLOCK_TCP = "block-tcp"
    BLOCK_UDP = "block-udp"
    HEAL = "heal"
    COLD_START = "cold-start"
    SIDECAR = "sidecar"
    REGISTER = "register"
    DEREGISTER = "deregister"
    EXTERNAL = "external"
    ALIAS = "alias"
    FAIL_CHECK = "fail-check"
    PASS_CHECK = "pass-check"
    TAG = "tag"
    DEPLOY = "deploy"
    DEPLOY_LARGE = "deploy-large"
    REDEPLOY = "redeploy"
    UNDEPLOY = "undeploy"
    ENLARGE = "enlarge"
    ROLL = "roll"
    CHATTER = "chatter"
    HUSH = "hush"
    DROP = "drop"
    ROTATE_KEY = "rotate-key"
    TRY_OLD_KEY = "try-old-key"
    PUT_ENTRY = "put-entry"
    DELETE_ENTRY = "delete-entry"
    RECREATE = "recreate"
    REPLACE = "replace"
    BOOT_OLD = "boot-old"
    PRUNE = "prune"
    SNAPSHOT = "snapshot"
    BACKUP = "backup"
    RESTORE = "restore"
    SKIP_DAYS = "skip-days"
    DEREGISTER_ALL = "deregister-all"
    CLOCK_AHEAD = "clock-ahead"
    CLOCK_BEHIND = "clock-behind"
    EXPECT = "expect"
    EXPECT_ANYWHERE = "expect-anywhere"
    EXPECT_NEVER = "expect-never"
    CLEAR_EXPECTATION = "clear-expectation"
    ENTER_MAINTENANCE = "enter-maintenance"
    EXIT_MAINTENANCE = "exit-maintenance"
    FILL_DISK = "fill-disk"
    HANG_DISK = "hang-disk"
    PAUSE_DISK = "pause-disk"
    REPAIR_DISK = "repair-disk"
    TRY_TAG = "try-tag"
    TRY_TOKEN = "try-token"
    TRY_EXTERNAL = "try-external"
    REPEAT = "repeat"
    STOP_THEN_LEAVE = "stop-then-leave"
    STALL_HANDLERS = "stall-handlers"
    RETAG_HANDLERS = "retag-handlers"
    NAT_RESET = "nat-reset"
    NAT_DROP = "nat-drop"
    NAT_RENUMBER = "nat-renumber"
    WAIT = "wait"


NAMELESS = (
    Operation.ADD,
    Operation.COLD_START,
    Operation.DROP,
    Operation.TRY_OLD_KEY,
    Operation.SKIP_DAYS,
    Operation.WAIT,
)
CUTS = (Operation.CUT, Operation.CUT_DC, Operation.SLOW_DC)
"""These need both ends of a link."""
WRITES = (Operation.PUT_ENTRY, Operation.DELETE_ENTRY)
"""These go through the first machine, to an external entry in the datacenter of the last."""
CLOCK_CHANGES = (Operation.CLOCK_AHEAD, Operation.CLOCK_BEHIND)
DECLARATIONS = (Operation.EXPECT, Operation.EXPECT_ANYWHERE, Operation.EXPECT_NEVER, Operation.CLEAR_EXPECTATION)
"""These name a service before their machines."""
ATTEMPTS = (Operation.TRY_TAG, Operation.TRY_TOKEN, Operation.TRY_EXTERNAL)
"""These send a change that must be stored before it takes effect to a machine that has a disk fault."""
AMOUNTS_MAX = {
    Operation.DEPLOY: 200,  # instances on each machine
    Operation.DEPLOY_LARGE: 200,
    Operation.REDEPLOY: 200,
    Operation.ROLL: 200,  # replacements
    Operation.CHATTER: 4_000,  # checks; a node may have 4,096, and other steps need a few
    Operation.DROP: 15,  # percent of all packets; with more, false verdicts would be legitimate
    Operation.SLOW: 400,  # milliseconds each way; a round trip must fit in a probe interval
    Operation.SLOW_DC: 400,
    Operation.MTU: 1_399,  # bytes of UDP payload; a node sends at most 1,400
    Operation.PUT_ENTRY: 9,  # the number of the entry; every sample reads each one
    Operation.DELETE_ENTRY: 9,
    Operation.SKIP_DAYS: 365,
    Operation.CLOCK_AHEAD: 48,  # hours
    Operation.CLOCK_BEHIND: 48,
    Operation.PAUSE_DISK: 60_000,  # milliseconds
    Operation.STALL_HANDLERS: 120,  # seconds; less than the timeout of the handlers
}
EPISODE_OPERATIONS = (
    Operation.DEPLOY,
    Operation.DEPLOY_LARGE,
    Operation.REDEPLOY,
    Operation.DROP,
    Operation.UNDEPLOY,
    Operation.ENLARGE,
    Operation.ROTATE_KEY,
    Operation.TRY_OLD_KEY,
)
"""Only episodes generate these, and only the simulation runs them."""
RELAY_OPERATIONS = (Operation.CUT_DC, Operation.SLOW, Operation.MTU, Operation.ROLL, Operation.CHATTER, Operation.HUSH)
"""The same for the episodes of `relay_episodes`."""
SITE_OPERATIONS = (Operation.SLOW_DC, Operation.EXTERNAL, Operation.ALIAS)
"""The same for those of `site_episodes` and `alias_episodes`."""
TURNOVER_OPERATIONS = (
    *WRITES,
    Operation.RECREATE,
    Operation.REPLACE,
    Operation.BOOT_OLD,
    Operation.PRUNE,
    Operation.SNAPSHOT,
    Operation.BACKUP,
    Operation.RESTORE,
    Operation.SKIP_DAYS,
)
"""The same for those of `turnover_episodes`."""
BYSTANDER_OPERATIONS = (Operation.DEREGISTER_ALL, *CLOCK_CHANGES)
"""The same for those of `bystander_episodes`."""
PAGING_OPERATIONS = (*DECLARATIONS, Operation.ENTER_MAINTENANCE, Operation.EXIT_MAINTENANCE)
"""The same for those that `paging_episodes` adds to a history of any kind."""
DISK_OPERATIONS = (
    Operation.FILL_DISK,
    Operation.HANG_DISK,
    Operation.PAUSE_DISK,
    Operation.REPAIR_DISK,
    Operation.REPEAT,
    *ATTEMPTS,
)
"""The same for those of `disk_episodes`."""
HANDLER_OPERATIONS = (Operation.STOP_THEN_LEAVE, Operation.STALL_HANDLERS, Operation.RETAG_HANDLERS)
"""The same for those of `handler_episodes`."""
ROUTER_OPERATIONS = (Operation.NAT_RESET, Operation.NAT_DROP, Operation.NAT_RENUMBER)
"""The same for those that `device_episodes` adds to a history of any kind."""
NEED_WORKING_DISK = (
    *WRITES,
    *DECLARATIONS,
    Operation.EXTERNAL,
    Operation.ALIAS,
    Operation.TAG,
    Operation.CHATTER,
    Operation.ROTATE_KEY,
    Operation.LEAVE,
    Operation.STOP_THEN_LEAVE,
    Operation.FORCE_LEAVE,
    Operation.PRUNE,
    Operation.SNAPSHOT,
    Operation.BACKUP,
    Operation.RESTORE,
    Operation.PAUSE,
)
"""These skip a machine that has a disk fault. The oracle has no rules for their results there."""


@dataclass(frozen=True, slots=True)
class Step:
    """An operation on some machines, or a wait."""

    operation: Operation
    names: tuple[str, ...] = ()
    seconds: float = 0.0
    amount: int = 0
    service: str = ""
    """A name, or a prefix that ends in `*`."""

    def __str__(self) -> str:
        if self.operation is Operation.WAIT:
            return f"wait {self.seconds:g}"
        argument = self.amount or self.service
        head = f"{self.operation} {argument}" if argument else self.operation
        return " ".join((head, *self.names))

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read a step. Raises `InvalidRequest` if it is malformed."""
        word, *names = text.split()
        try:
            operation = Operation(word)
        except ValueError:
            raise InvalidRequest(f"unknown operation {word!r}: use one of {', '.join(Operation)}") from None
        if operation is Operation.WAIT:
            if not re.fullmatch(r"\d+(\.\d+)?", " ".join(names)) or float(names[0]) > WAIT_MAX_S:
                raise InvalidRequest(f"wait takes up to {WAIT_MAX_S} seconds, as in `wait 2.5`")
            return cls(operation, seconds=float(names[0]))
        amount = 0
        if operation in AMOUNTS_MAX:
            amount = _parse_number(word, names.pop(0) if names else "", AMOUNTS_MAX[operation])
        service = ""
        if operation in DECLARATIONS:
            service = _parse_service(operation, names.pop(0) if names else "")
        if operation in NAMELESS and names:
            raise InvalidRequest(f"{operation} takes no machines")
        lacks_names = not names and operation not in (*NAMELESS, Operation.HEAL)
        if lacks_names or not (MACHINE_NAMES | _RANKS).issuperset(names):
            example = cls(operation, ("n1", "n2"), amount=amount, service=service)
            raise InvalidRequest(
                f"{operation} takes machines from n1 to n{NODES_MAX}, or from r1 to r{NODES_MAX}, as in `{example}`"
            )
        if operation in CUTS and not set(names[1:]) - {names[0]}:
            example = cls(operation, ("n1", "n2"), amount=amount)
            raise InvalidRequest(
                f"{operation} takes both ends of a link, as in `{example}`: use `split n1` to unplug a machine"
            )
        return cls(operation, tuple(dict.fromkeys(names)), amount=amount, service=service)


@dataclass(frozen=True, slots=True)
class History:
    """Together with a seed for delays, keys and task order, it determines a run."""

    profile: str
    nodes: int
    steps: tuple[Step, ...] = ()
    is_seeded: bool = False
    shares_seeds: bool = False
    is_skewed: bool = False
    host_timeout_s: int | None = None
    restart_grace_s: int | None = None
    catalog_limit: int | None = None
    has_first_seed: bool = False
    in_dc2: tuple[str, ...] = ()
    in_dc3: tuple[str, ...] = ()
    link_timeout_s: int | None = None
    chosen_reap_after_s: int | None = None
    ephemeral: tuple[str, ...] = ()
    bystanders: tuple[str, ...] = ()
    has_drill: bool = False
    has_balancers: bool = False
    without_services: tuple[str, ...] = ()
    handler_queue: int | None = None
    devices: tuple[str, ...] = ()

    @property
    def has_wrong_clocks(self) -> bool:
        """Whether the machines' wall clocks may differ at any time."""
        return self.is_skewed or any(step.operation in CLOCK_CHANGES for step in self.steps)

    @property
    def checks_alarms(self) -> bool:
        """Whether the run reads the service verdicts that the nodes export."""
        return self.has_drill or bool(self.bystanders)

    @property
    def has_external_nodes(self) -> bool:
        """Whether any step registers one."""
        return any(step.operation is Operation.EXTERNAL for step in self.steps)

    @property
    def has_alias(self) -> bool:
        """Whether any step registers the instance of `aliases`."""
        return any(step.operation is Operation.ALIAS for step in self.steps)

    @property
    def entries(self) -> list[Entry]:
        """The external entries that its steps may write. The datacenter of a ring position is not known yet."""
        found = set()
        for step in self.steps:
            if step.operation in WRITES:
                name = step.names[-1]
                datacenters = self.datacenters if name in _RANKS else [self.datacenter_of(name)]
                found |= {Entry(step.amount, datacenter) for datacenter in datacenters}
        return sorted(found)

    @property
    def _placement(self) -> dict[str, tuple[str, ...]]:
        """The machines of each further datacenter that has any."""
        by_datacenter = zip(DATACENTERS[1:], (self.in_dc2, self.in_dc3), strict=True)
        return {datacenter: names for datacenter, names in by_datacenter if names}

    @property
    def datacenters(self) -> tuple[str, ...]:
        """The default datacenter, and those to which the history assigns machines."""
        return DATACENTERS[0], *self._placement

    def datacenter_of(self, name: str) -> str:
        """Return a machine's datacenter."""
        return next((datacenter for datacenter, names in self._placement.items() if name in names), DATACENTERS[0])

    @property
    def timeouts(self) -> Timeouts:
        """The profile's timeouts, with those that the history sets."""
        defaults = PROFILES[self.profile]
        return defaults._replace(
            host_timeout_s=self.host_timeout_s or defaults.host_timeout_s,
            restart_grace_s=self.restart_grace_s or defaults.restart_grace_s,
            link_timeout_s=self.link_timeout_s or 0,
            reap_after_s=self.reap_after_s,
        )

    @property
    def interval_s(self) -> float:
        """The profile's probe interval."""
        return PROFILES[self.profile].interval_s

    @property
    def reap_after_s(self) -> float:
        return self.chosen_reap_after_s or REAP * self.interval_s

    @property
    def settings(self) -> dict[str, Any]:
        """The durations that every node is configured with, by the name of the setting."""
        chosen = {
            "host_timeout": self.host_timeout_s,
            "restart_grace": self.restart_grace_s,
            "link_timeout": self.link_timeout_s,
        }
        settings = {"reap_after": self.reap_after_s} | {name: seconds for name, seconds in chosen.items() if seconds}
        if any(step.operation is Operation.CHATTER for step in self.steps):
            # By default, the output of passing checks is published too rarely to be a load.
            settings["check_update_interval"] = 0.0
        return settings

    def __str__(self) -> str:
        switches = [word for word, name in _SWITCHES.items() if getattr(self, name)]
        numbers = [f"{word}={getattr(self, name)}" for word, name in _NUMBERS.items() if getattr(self, name)]
        machines = {word: getattr(self, name) for word, name in MACHINE_LISTS.items()}
        lists = [f"{word}={','.join(names)}" for word, names in machines.items() if names]
        head = " ".join((self.profile, str(self.nodes), *switches, *numbers, *lists))
        return "; ".join((head, *map(str, self.steps)))

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read a history. Raises `InvalidRequest` if it is malformed."""
        head, *steps = text.split(";")
        found = re.fullmatch(rf"({'|'.join(PROFILES)}) +([1-9]\d?)( .*)?", head.strip())
        if found is None or int(found[2]) > NODES_MAX:
            raise InvalidRequest(
                f"a history begins with a profile and 1 to {NODES_MAX} nodes, as in `lan 3; crash n2`; "
                "shoal.testing.simulate runs larger clusters"
            )
        options = dict(map(_parse_option, (found[3] or "").split()))
        if len(options.keys() & {"is_seeded", "shares_seeds", "has_first_seed"}) > 1:
            raise InvalidRequest("seeded, shared-seeds and first-seed exclude each other: use one of them")
        if set(options.get("in_dc2", ())).intersection(options.get("in_dc3", ())):
            raise InvalidRequest("a machine can be in only one datacenter: remove it from dc2 or from dc3")
        if "has_balancers" in options and options.keys() & {"in_dc2", "in_dc3"}:
            raise InvalidRequest("balancers needs a single datacenter: remove it, or dc2 and dc3")
        return cls(found[1], int(found[2]), tuple(Step.parse(step) for step in steps if step.strip()), **options)


def _parse_option(text: str) -> tuple[str, Any]:
    """Return a field of `History` and its value."""
    if text in _SWITCHES:
        return _SWITCHES[text], True
    word, _, value = text.partition("=")
    if word in MACHINE_LISTS:
        names = value.split(",")
        if not MACHINE_NAMES.issuperset(names):
            raise InvalidRequest(f"{word} takes machines from n1 to n{NODES_MAX}, as in `{word}=n3,n4`")
        return MACHINE_LISTS[word], tuple(dict.fromkeys(names))
    if word not in _NUMBERS:
        known = ", ".join((*_SWITCHES, *_NUMBERS, *MACHINE_LISTS))
        raise InvalidRequest(f"unknown option {text!r}: use one of {known}")
    most = _NUMBERS_MAX.get(word, TIMEOUT_MAX_S)
    return _NUMBERS[word], _parse_number(word, value, most)


def _parse_service(operation: Operation, text: str) -> str:
    if not re.fullmatch(r"[a-z][a-z0-9-]*\*?", text) or text in MACHINE_NAMES | _RANKS:
        raise InvalidRequest(f"{operation} takes a service and then machines, as in `{operation} web n1`")
    if text.endswith("*") and operation not in (Operation.EXPECT_NEVER, Operation.CLEAR_EXPECTATION):
        raise InvalidRequest(f"{operation} takes no prefix: name a service, or use {Operation.EXPECT_NEVER}")
    return text


def _parse_number(word: str, text: str, most: int) -> int:
    if not re.fullmatch(r"[1-9]\d{0,4}", text) or int(text) > most:
        raise InvalidRequest(f"{word} takes a whole number from 1 to {most}, not {text!r}")
    return int(text)
