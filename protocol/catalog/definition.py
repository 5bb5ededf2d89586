"""How a check is run, as it was registered; `check.py` has what all members see of it."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Self

from shoal.protocol.catalog.bounds import KEPT_OUTPUT_SIZE_MAX
from shoal.protocol.catalog.check import SERF_HEALTH_ID, Check, CheckKind, CheckStatus, clip_text, is_pending_id
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest

INTERVAL_MIN_S = 1.0
"""A shorter interval is raised to this: a typing error must not keep a machine busy."""
DEREGISTER_MIN_S = 60.0
"""A service that restarts must not be deregistered meanwhile."""
DURATION_MAX_S = 100 * 365 * 86_400.0
URL_LENGTH_MAX = 4_096
NETWORK_TIMEOUT_S = 10.0
PROGRAM_TIMEOUT_S = 30.0


class NotTtl(Exception):
    """There is no check of that id, or it is no TTL check."""


@dataclass(frozen=True, slots=True)
class CheckDefinition:
    """How a check is run.

    Exactly one way is given: ttl_s, http, tcp, grpc, args, docker_container with args, or the service that it mirrors
    (alias_node, alias_service).
    """

    id: str = ""
    name: str = ""
    notes: str = ""
    status: CheckStatus | None = None
    """The initial one; None: critical."""
    service_id: str = ""
    """Empty: it is a check of the whole node. Set by the node for the checks of a service."""
    ttl_s: float = 0.0
    interval_s: float = 0.0
    timeout_s: float = 0.0
    """0: the default of its kind. It may exceed the interval."""
    http: str = ""
    """URL."""
    method: str = "GET"
    headers: tuple[tuple[str, tuple[str, ...]], ...] = ()
    tls_skip_verify: bool = False
    tcp: str = ""
    """host:port."""
    args: tuple[str, ...] = ()
    docker_container: str = ""
    """Then `args` are run in it."""
    deregister_after_s: float = 0.0
    """0: never. Only for checks of a service."""
    body: str = ""
    """Of an HTTP request."""
    success_before_passing: int = 0
    """How many runs in a row must pass or warn before the check passes; 0 and 1: each counts. Not for TTL."""
    failures_before_critical: int = 0
    """How many runs in a row must fail before the check is critical; 0 and 1: each counts. Not for TTL."""
    output_max_size: int = 0
    """Bytes of an output that are kept; 0, and above 4,096: 4,096."""
    grpc: str = ""
    """host:port, or host:port/service."""
    grpc_use_tls: bool = False
    alias_node: str = ""
    """A node's name; empty: this one."""
    alias_service: str = ""
    """The id of a service there; empty: the node as a whole."""
    tls_server_name: str = ""
    """The name that the server's certificate must have; empty: the host that is asked."""
    tcp_use_tls: bool = False
    disable_redirects: bool = False
    """The first HTTP answer counts, also where it leads elsewhere."""
    failures_before_warning: int = 0
    """How many runs in a row must fail before the check warns; 0: as many as make it critical. Not for TTL."""

    @property
    def kind(self) -> CheckKind:
        """What determines its status; NONE: no way is given."""
        if self.ttl_s:
            return CheckKind.TTL
        if self.http:
            return CheckKind.HTTP
        if self.tcp:
            return CheckKind.TCP
        if self.grpc:
            return CheckKind.GRPC
        if self.alias_node or self.alias_service:
            return CheckKind.ALIAS
        if self.docker_container:
            return CheckKind.DOCKER
        return CheckKind.SCRIPT if self.args else CheckKind.NONE

    @property
    def is_awaited(self) -> bool:
        """Whether its status is reported, by its owner or the service that it mirrors: nothing is run."""
        return self.kind in (CheckKind.TTL, CheckKind.ALIAS)

    @property
    def timeout(self) -> float:
        """Seconds that one run may take: `timeout_s`, or the default for its kind."""
        return self.timeout_s or (PROGRAM_TIMEOUT_S if self.runs_programs else NETWORK_TIMEOUT_S)

    @property
    def output_size(self) -> int:
        """Bytes of an output that are kept, 1 to 4,096."""
        return min(self.output_max_size or KEPT_OUTPUT_SIZE_MAX, KEPT_OUTPUT_SIZE_MAX)

    @property
    def runs_programs(self) -> bool:
        """Whether it needs `enable_script_checks`."""
        return bool(self.args) or bool(self.docker_container)

    def checked(self) -> Self:
        """Return this definition with its times raised to the minimum.

        Raises:
            InvalidRequest: one sentence, what is missing or out of bounds.
        """
        program, mirrored = self.docker_container or self.args, self.alias_node or self.alias_service
        ways = (self.ttl_s != 0, self.http, self.tcp, self.grpc, program, mirrored)
        if list(map(bool, ways)).count(True) != 1:
            raise InvalidRequest(
                f"check {self.id!r} must have exactly one of a TTL, an HTTP, TCP or gRPC address, a program, "
                "or a service that it mirrors"
            )
        for what, value in (
            ("TTL", self.ttl_s),
            ("interval", self.interval_s),
            ("timeout", self.timeout_s),
            ("time until its service is deregistered", self.deregister_after_s),
        ):
            if not 0 <= value <= DURATION_MAX_S:  # NaN too
                raise InvalidRequest(f"check {self.id!r}: its {what} is not a time of 0 to 100 years")
        for what, count in (
            ("successes before it passes", self.success_before_passing),
            ("failures before it is critical", self.failures_before_critical),
            ("failures before it warns", self.failures_before_warning),
            ("size of its output", self.output_max_size),
        ):
            if count < 0:
                raise InvalidRequest(f"check {self.id!r}: the {what} is {count}, at least 0")
        if not self.is_awaited and not self.interval_s:
            raise InvalidRequest(f"check {self.id!r} must have an interval")
        if self.docker_container and not self.args:
            raise InvalidRequest(f"check {self.id!r} must say what to run in the container")
        if len(self.http) > URL_LENGTH_MAX:
            raise InvalidRequest(f"check {self.id!r}: a URL of {len(self.http)} characters, at most {URL_LENGTH_MAX}")
        return replace(
            self,
            interval_s=0.0 if self.is_awaited else max(self.interval_s, INTERVAL_MIN_S),
            deregister_after_s=max(self.deregister_after_s, DEREGISTER_MIN_S) if self.deregister_after_s else 0.0,
        )

    def begin(self) -> Check:
        """Return the check as it stands before its first result.

        Raises:
            InvalidRequest: its texts are out of bounds.
        """
        status = self.status or CheckStatus.CRITICAL
        return Check(self.id, self.name, status, self.notes, "", self.service_id, self.kind).checked()

    def runs_like(self, other: "CheckDefinition") -> bool:
        """Return whether another definition is run in the same way, whatever its name and notes."""
        return replace(self, name="", notes="", status=None) == replace(other, name="", notes="", status=None)


def name_checks(service: Service, checks: Sequence[CheckDefinition]) -> list[CheckDefinition]:
    """Return a service's checks with default ids and names where they have none, and long notes clipped.

    Of two checks with one id the last counts, as in Consul.

    Raises:
        InvalidRequest: one is out of bounds.
    """
    ids = [f"service:{service.id}" + (f":{number}" if len(checks) > 1 else "") for number in range(1, len(checks) + 1)]
    named = [
        replace(
            definition,
            id=definition.id or id,
            name=definition.name or f"Service '{service.name}' check",
            notes=clip_text(definition.notes),
            service_id=service.id,
        )
        for id, definition in zip(ids, checks, strict=True)
    ]
    return list({definition.id: check_definition(definition) for definition in named}.values())


def check_definition(definition: CheckDefinition) -> CheckDefinition:
    """Return a check with its name as id where it has none, and its times raised to the minimum.

    Raises:
        InvalidRequest: it is out of bounds, or its id is reserved for the node's own checks.
    """
    if not definition.name:
        raise InvalidRequest("a check must have a name")
    named = replace(definition, id=definition.id or definition.name)
    if named.id == SERF_HEALTH_ID or Check(named.id, named.name).is_maintenance or is_pending_id(named.id):
        raise InvalidRequest(f"the node itself makes the check {named.id!r}: give this one another id")
    named.begin()
    return named.checked()
