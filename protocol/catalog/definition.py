"""Check definitions and their validation. `check` has the state that is published."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Self

from shoal.protocol.catalog.bounds import KEPT_OUTPUT_SIZE_MAX
from shoal.protocol.catalog.check import SERF_HEALTH_ID, Check, CheckKind, CheckStatus, clip_text, is_pending_id
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest

INTERVAL_MIN_S = 1.0
"""Shorter intervals are raised to this, so that a typo cannot overload a machine."""
DEREGISTER_MIN_S = 60.0
"""Gives a restarting service time to recover before it is deregistered."""
DURATION_MAX_S = 100 * 365 * 86_400.0
URL_LENGTH_MAX = 4_096


class NotTtl(Exception):
    """The check does not exist, or is not a TTL check."""


@dataclass(frozen=True, slots=True)
class CheckDefinition:
    """How a check is run.

    Set exactly one of `ttl_s`, `http`, `tcp`, `grpc`, `args` (optionally with `docker_container`), or an alias target
    (`alias_node`, `alias_service`).
    """

    id: str = ""
    name: str = ""
    notes: str = ""
    status: CheckStatus | None = None
    """The initial status; critical by default."""
    service_id: str = ""
    """Empty for a node check. Filled in when the check is registered with a service."""
    ttl_s: float = 0.0
    interval_s: float = 0.0
    timeout_s: float = 0.0
    """Defaults to 10 s for network checks and 30 s for programs. It may exceed the interval."""
    http: str = field(default="", repr=False)
    """URL. It may contain credentials, so `repr` omits it."""
    method: str = "GET"
    headers: tuple[tuple[str, tuple[str, ...]], ...] = ()
    tls_skip_verify: bool = False
    tcp: str = ""
    """host:port."""
    args: tuple[str, ...] = ()
    docker_container: str = ""
    """The container in which to run `args`."""
    deregister_after_s: float = 0.0
    """Deregister the service once the check has been critical for this long; 0 disables this."""
    body: str = ""
    """The body of the HTTP request."""
    success_before_passing: int = 0
    """Consecutive passing or warning results needed to change the status. Ignored by TTL checks."""
    failures_before_critical: int = 0
    """Consecutive failures needed to become critical. Ignored by TTL checks."""
    output_max_size: int = 0
    """Bytes of output to keep. The default and the maximum are 4,096."""
    grpc: str = ""
    """host:port, or host:port/service."""
    grpc_use_tls: bool = False
    alias_node: str = ""
    """The node to mirror; this node by default."""
    alias_service: str = ""
    """The ID of the service to mirror; the whole node by default."""
    tls_server_name: str = ""
    """The name to verify in the server's certificate; the host by default."""
    tcp_use_tls: bool = False
    disable_redirects: bool = False
    """Use the first HTTP response even if it is a redirect."""
    failures_before_warning: int = 0
    """Consecutive failures needed for a warning; 0 means no warning stage. Ignored by TTL checks."""

    @property
    def kind(self) -> CheckKind:
        """The type of the check; NONE if the definition specifies none."""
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
        """Whether this is a TTL or alias check, whose status is reported instead of polled."""
        return self.kind in (CheckKind.TTL, CheckKind.ALIAS)

    @property
    def output_size(self) -> int:
        """The effective limit on output, from 1 to 4,096 bytes."""
        return min(self.output_max_size or KEPT_OUTPUT_SIZE_MAX, KEPT_OUTPUT_SIZE_MAX)

    @property
    def runs_programs(self) -> bool:
        """Whether it needs `enable_script_checks` or, in a configuration file, `enable_local_script_checks`."""
        return bool(self.args) or bool(self.docker_container)

    def checked(self) -> Self:
        """Validate this definition, and return it with its durations raised to their minimums.

        Raises:
            InvalidRequest: a field is missing or out of range.
        """
        program = self.docker_container or self.args
        mirrored = self.alias_node or self.alias_service
        ways = (self.ttl_s != 0, self.http, self.tcp, self.grpc, program, mirrored)
        if list(map(bool, ways)).count(True) != 1:
            raise InvalidRequest(
                f"check {self.id!r} must have exactly one of: a TTL, an HTTP, TCP or gRPC address, a command, or an "
                "alias service"
            )
        for what, value in (
            ("TTL", self.ttl_s),
            ("interval", self.interval_s),
            ("timeout", self.timeout_s),
            ("deregistration timeout", self.deregister_after_s),
        ):
            if not 0 <= value <= DURATION_MAX_S:  # NaN too
                raise InvalidRequest(f"check {self.id!r}: the {what} must be between 0 and 100 years")
        for what, count in (
            ("number of successes before passing", self.success_before_passing),
            ("number of failures before critical", self.failures_before_critical),
            ("number of failures before warning", self.failures_before_warning),
            ("maximum output size", self.output_max_size),
        ):
            if count < 0:
                raise InvalidRequest(f"check {self.id!r}: the {what} must be at least 0, not {count}")
        if not self.is_awaited and not self.interval_s:
            raise InvalidRequest(f"check {self.id!r} must have an interval")
        if self.docker_container and not self.args:
            raise InvalidRequest(f"check {self.id!r} must specify a command to run in the container")
        if len(self.http) > URL_LENGTH_MAX:
            raise InvalidRequest(
                f"check {self.id!r}: URL is too long: {len(self.http)} characters (the limit is {URL_LENGTH_MAX})"
            )
        return replace(
            self,
            interval_s=0.0 if self.is_awaited else max(self.interval_s, INTERVAL_MIN_S),
            deregister_after_s=max(self.deregister_after_s, DEREGISTER_MIN_S) if self.deregister_after_s else 0.0,
        )

    def begin(self) -> Check:
        """Return the check's state before its first result.

        Raises:
            InvalidRequest: a text field exceeds its limit.
        """
        return self.initial_check().checked()

    def initial_check(self) -> Check:
        """Like `begin`, for a definition that `check_definition` has validated."""
        status = self.status or CheckStatus.CRITICAL
        return Check(self.id, self.name, status, self.notes, "", self.service_id, self.kind)

    def runs_like(self, other: CheckDefinition) -> bool:
        """Return whether two definitions differ only in name, notes and initial status."""
        return replace(self, name="", notes="", status=None) == replace(other, name="", notes="", status=None)


def name_checks(service: Service, checks: Sequence[CheckDefinition]) -> list[CheckDefinition]:
    """Validate a service's checks, filling in default IDs and names and truncating long notes.

    As in Consul, the last of several checks with the same ID wins.

    Raises:
        InvalidRequest: one of them is invalid.
    """
    return list({definition.id: definition for definition in name_each_check(service, checks)}.values())


def name_each_check(service: Service, checks: Sequence[CheckDefinition]) -> Iterator[CheckDefinition]:
    """Like `name_checks`, one check at a time, and including those with the same ID."""
    for number, definition in enumerate(checks, 1):
        suffix = f":{number}" if len(checks) > 1 else ""
        named = replace(
            definition,
            id=definition.id or f"service:{service.id}{suffix}",
            name=definition.name or f"Service '{service.name}' check",
            notes=clip_text(definition.notes),
            service_id=service.id,
        )
        yield check_definition(named)


def check_definition(definition: CheckDefinition) -> CheckDefinition:
    """Validate a check for registration. Its ID defaults to its name.

    Raises:
        InvalidRequest: it is invalid, or its ID is reserved for a built-in check.
    """
    if not definition.name:
        raise InvalidRequest("a check must have a name")
    named = definition if definition.id else replace(definition, id=definition.name)
    if named.id == SERF_HEALTH_ID or Check(named.id, named.name).is_maintenance or is_pending_id(named.id):
        raise InvalidRequest(f"check ID {named.id!r} is reserved for a built-in check: choose another ID")
    named.begin()
    return named.checked()
