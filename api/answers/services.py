"""Responses about services, checks and the health of nodes."""

from collections.abc import Mapping, Sequence
from typing import NotRequired, TypedDict

from shoal.api.answers.members import InMaintenanceAnswer
from shoal.api.answers.times import Moment
from shoal.protocol.catalog.check import CheckStatus


class ServiceCountsAnswer(TypedDict):
    """The instances of a service, counted by the worst of their checks and their node's."""

    name: str
    tags: Sequence[str]
    instances: int
    passing: int
    warning: int
    critical: int
    maintenance: int
    """How many of the critical instances are in maintenance."""
    maintenance_reasons: Sequence[str]
    """Up to eight different reasons for their maintenance."""
    required_tags: NotRequired[Sequence[str]]
    """Present if its definitions name tags that must each have a passing instance."""
    datacenter: NotRequired[str]
    """Present if only the instances in this datacenter are counted."""
    state: NotRequired[str]
    """The service's state in one datacenter: `passing`, `degraded`, `down`, `unknown`, `maintenance` or `uncounted`.
    If there is `by_datacenter`, it is given there."""


class ServiceAnswer(ServiceCountsAnswer):
    """One service of the cluster; instances are counted by the worst of their checks and their node's."""

    by_datacenter: NotRequired[Sequence[ServiceCountsAnswer]]
    """If the cluster has several datacenters, the counts for each one in which the service has instances."""


class ServiceProblemAnswer(TypedDict):
    """A service that is not passing in one datacenter, as the cluster's status judges it. Names are in lowercase."""

    name: str
    datacenter: str
    state: str
    """`degraded`, `down`, or `unknown` if this node cannot reach the hosts."""
    summary: str
    lost_at: Moment | None
    """Set if the service is lost. It then has no instance in that datacenter."""


class ServicesAnswer(TypedDict):
    """The services by name."""

    index: int
    services: Sequence[ServiceAnswer]
    datacenters: Sequence[str]
    """All datacenters in lowercase, beginning with this node's."""
    problems: Sequence[ServiceProblemAnswer]
    """By name and datacenter."""
    dns_only_passing: NotRequired[bool]
    """This node's setting. With it, a service that has nothing but warnings is `down`."""
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because it has not synced or is cut off."""


class ExpectationAnswer(TypedDict):
    """Where a service must have a usable instance. Names are in lowercase."""

    service: str
    """A name, or a prefix followed by `*`."""
    where: str
    """`datacenters` for each of those listed, `anywhere` for at least one, or `never`."""
    datacenters: Sequence[str]
    changed_at: Moment


class ExpectationsAnswer(TypedDict):
    """The cluster's expectations, by name."""

    expectations: Sequence[ExpectationAnswer]


class ClearedExpectationAnswer(TypedDict):
    """An expectation that was removed."""

    cleared: str
    """Its name or prefix."""


class InstanceCheckAnswer(TypedDict):
    """A check that applies to an instance."""

    id: str
    name: str
    status: CheckStatus
    notes: str
    output: str
    service_id: str
    """Empty for a node check."""
    kind: str


class InstanceAnswer(TypedDict):
    """One instance of a service."""

    node: str
    node_id: str
    address: str
    port: int
    id: str
    tags: Sequence[str]
    meta: Mapping[str, str]
    status: CheckStatus
    checks: Sequence[InstanceCheckAnswer]
    service: str
    """The name of the service."""
    maintenance: InMaintenanceAnswer | None
    """Null unless the instance or its node is in maintenance, in which case `status` is critical."""
    datacenter: str
    """The datacenter of its node."""
    weight: NotRequired[int]
    """With `?resolve_in`, its weight in an SRV record."""


class FailingCheckAnswer(TypedDict):
    """A check that is not passing."""

    id: str
    service_id: str
    """Empty for a node check."""
    status: CheckStatus


class NodeHealthAnswer(TypedDict):
    """A summary of one node's services and checks."""

    node: str
    node_id: str
    status: CheckStatus
    """The worst status of all its checks, including those of its services."""
    maintenance: InMaintenanceAnswer | None
    services: int
    failing: int
    """The number of checks that are not passing, not counting maintenance."""
    critical: int
    """How many of the failing checks are critical."""
    service_names: NotRequired[Mapping[str, str]]
    """In a list with `?detail=true`, the service name of each instance, by instance ID."""
    service_tags: NotRequired[Mapping[str, Sequence[str]]]
    """In a list with `?detail=true`, the tags of the instances that have `required_tags`, if any, by instance ID."""
    datacenter: NotRequired[str]
    """The datacenter of an external node, or of any node in a list with `?detail=true`."""
    failing_checks: NotRequired[Sequence[FailingCheckAnswer]]
    """In a list with `?detail=true`, the checks that are not passing, including maintenance."""
    external: NotRequired[bool]
    """Present and true for an external node."""
    address: NotRequired[str]
    """The address of an external node."""
    tagged_addresses: NotRequired[Mapping[str, str]]
    """The other addresses of an external node, by tag."""
    meta: NotRequired[Mapping[str, str]]
    """The metadata of an external node."""


class NodesAnswer(TypedDict):
    """The nodes of the catalog by name: members that have not left, and external nodes."""

    index: int
    nodes: Sequence[NodeHealthAnswer]
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because it has not synced or is cut off."""


class NodeAnswer(NodeHealthAnswer):
    """One node with its services and checks."""

    index: int
    checks: Sequence[InstanceCheckAnswer]
    """The checks of the node itself."""
    instances: Sequence[InstanceAnswer]
    """Each instance lists only its own checks, but its status also reflects the node's."""
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because it has not synced or is cut off."""


class RegistrationAnswer(TypedDict):
    """A service that is registered on this node."""

    id: str
    service: str
    address: str
    """Empty if the service uses the address of its node."""
    port: int
    tags: Sequence[str]
    meta: Mapping[str, str]
    status: CheckStatus
    maintenance: InMaintenanceAnswer | None
    checks: Sequence[InstanceCheckAnswer]
    """The service's own checks."""
    warnings: NotRequired[Sequence[str]]
    """After a registration, the keys of its checks that had no effect, and a name that DNS cannot resolve."""
    warning_kinds: NotRequired[Sequence[str]]
    """The kind of each warning, in the same order: `definition`, or `no-dns-name` if DNS cannot resolve the name."""


class RegistrationsAnswer(TypedDict):
    """The services that are registered on this node, by ID."""

    registrations: Sequence[RegistrationAnswer]


class DeregistrationAnswer(TypedDict):
    """A service that was removed."""

    deregistered: str
    """Its ID."""


class RetiredServiceAnswer(TypedDict):
    """A lost service that no longer counts as down."""

    retired: str
    """Its name, as it was given."""


class InstancesAnswer(TypedDict):
    """The instances of one service, by node and ID."""

    index: int
    service: str
    instances: Sequence[InstanceAnswer]
    failovers: NotRequired[int]
    """With `?failover`, how many datacenters were tried after this node's."""
    datacenter: NotRequired[str]
    """With `?resolve_in`, the datacenter of the instances."""
    datacenters: Sequence[str]
    """This node's datacenter and those with an instance, whatever the filters, in lowercase."""
    partial: NotRequired[bool]
    """Present and true while the node serves its local view, because it has not synced or is cut off."""


class TargetGroupAnswer(TypedDict):
    """One agent or service instance, in the format of Prometheus's HTTP service discovery."""

    targets: Sequence[str]
    """A single host:port."""
    labels: Mapping[str, str]
    """The `__meta_shoal_*` labels, and `__scheme__` and `__metrics_path__` if they are known."""
