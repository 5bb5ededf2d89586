"""Nomad's agent API, as its page of 2017 and its clients know it.

`agent` has the routes, `member`, `config` and `stats` the JSON of their answers; `service` has the routes of service
discovery, `selection` their filters and pages; `region` checks the region of a request. `event` streams the
events that `event_buffer` derives from the catalog, and `monitor` streams the log. A node is both client and
server of a Nomad.
"""

from shoal.api.nomad.agent import add_nomad_routes

__all__ = ["add_nomad_routes"]
