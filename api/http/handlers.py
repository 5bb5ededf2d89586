"""The base class of every API's handlers."""

from shoal.api.facade import Facade
from shoal.api.http.auth import Access


class Handlers:
    """A group of handlers for one listener. The API's `routes` maps paths to their methods."""

    def __init__(self, facade: Facade, access: Access) -> None:
        self._facade = facade
        self._access = access
