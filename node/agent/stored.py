"""HTTP errors for changes that this node cannot make: its disk refuses them, or they need the operator's key."""

from collections.abc import Awaitable
from typing import TypeVar

from shoal.api.http.responses import Problem
from shoal.node.cluster.operator_key import OperatorKeyRequired
from shoal.node.storage.error import StoreError

T = TypeVar("T")


async def stored(act: Awaitable[T]) -> T:
    """Await a change that is to be on disk.

    Raises:
        Problem: 500 NOT_STORED, the disk does not take it; 422 OPERATOR_KEY_REQUIRED.
    """
    try:
        return await act
    except StoreError as error:
        raise Problem(500, "NOT_STORED", str(error)) from None
    except OperatorKeyRequired as error:
        raise Problem(422, "OPERATOR_KEY_REQUIRED", str(error)) from None
