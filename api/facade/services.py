"""What the HTTP API needs of a node to serve Consul's agent API: the services and checks that the node owns itself.

All text is UTF-8. Ids may hold any character, slashes and spaces too.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.listed import ListedCheck
from shoal.protocol.catalog.service import Service


class ServicesView(Protocol):
    """The node's own services and checks. What an `async` method changed is on disk when it returns.

    `token_id` is the id of the token that authorized a registration, stored beside it; empty: none was required.
    """

    @property
    def script_checks_enabled(self) -> bool:
        """Whether checks may run programs (`enable_script_checks`)."""
        ...

    @property
    def result_count(self) -> int:
        """How often the status or output of a check has changed. A new output alone moves no index at first."""
        ...

    def services(self) -> Mapping[str, Service]:
        """Return the services by id."""
        ...

    def service(self, service_id: str) -> Service | None:
        """Return one service; None: there is none of that id."""
        ...

    def checks(self) -> Mapping[str, ListedCheck]:
        """Return the checks by id, maintenance among them."""
        ...

    async def register_service(
        self, service: Service, checks: Sequence[CheckDefinition], *, replace_checks: bool, token_id: str
    ) -> None:
        """Register a service with its checks, or replace it; checks of the same id keep their state.

        An empty id becomes the service's name. With `replace_checks` its other checks are removed.

        Raises:
            InvalidRequest: out of bounds (count, size of one, bytes in all), or scripts are not enabled.
            Problem: 500 NOT_STORED. So in all that follow.
        """
        ...

    async def deregister_service(self, service_id: str) -> bool:
        """Remove a service with all its checks; False: there is none."""
        ...

    async def register_check(self, check: CheckDefinition, *, token_id: str) -> None:
        """Register a check, or replace it.

        Raises:
            NoSuchService: its service_id names none.
            InvalidRequest: as `register_service`.
        """
        ...

    async def deregister_check(self, check_id: str) -> bool:
        """Remove a check; False: there is none."""
        ...

    async def update_ttl(self, check_id: str, status: CheckStatus, output: str) -> None:
        """Set the status of a TTL check and restart its time; of a long output the first bytes are kept.

        A repeated status may be on disk a second later.

        Raises:
            NotTtl: there is no check of that id, or it is no TTL check.
            Problem: 500 NOT_STORED; the status is set all the same.
        """
        ...

    async def set_maintenance(self, service_id: str | None, *, enabled: bool, reason: str, token_id: str) -> None:
        """Put a service, or with None the node, into maintenance or out of it; a second enable keeps the first reason.

        Raises:
            NoSuchService: there is no service of that id.
        """
        ...
