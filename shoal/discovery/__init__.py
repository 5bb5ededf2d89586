"""Calls and offers services from a Python program, through an embedded node or the client of a local agent.

Reading order: `endpoint` and `names` (what a name stands for), `directory` with `agent_directory`, `node_directory` and
`opening` (one interface to both sources), `follower`, `balancer`, `outliers` and `picker` (choosing an instance),
`routing` and `transport` (what `shoal.httpx` and `shoal.httpx2` share), then `listener`, `os_thread`, `drain` and
`offer` (registering a server), and `lifespan_error`, `lifespan` and `asgi` (doing so for an ASGI app).
"""

from shoal.discovery.asgi import OfferedApp
from shoal.discovery.endpoint import Endpoint, NoInstance
from shoal.discovery.offer import Offer
from shoal.discovery.picker import Picker

__all__ = ["Endpoint", "NoInstance", "Offer", "OfferedApp", "Picker"]
