"""The base class of the native handlers."""

from shoal.api.facade import Facade
from shoal.api.http.auth import Access


class Handlers:
    """A group of handlers for one listener. They shield short writes, so that a shutdown cannot interrupt them."""

    def __init__(self, facade: Facade, access: Access) -> None:
        self._facade = facade
        self._access = access
