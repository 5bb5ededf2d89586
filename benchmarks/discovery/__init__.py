"""What it costs to change the catalog, and to load it.

Reading order: `agents` starts Shoal and Consul clusters that serve the same API. `changes` registers instances and
changes their status in either. `load` restarts an agent beside a large catalog, and `scrape` reads its metrics.
`external` measures the cost of external entries. `hosts` gives each agent its own network, where `propagation` times
changes until `watchers` have them, and `output` measures checks whose output keeps changing. `sites` joins two
datacenters by a slow link, where `failover` cuts a host's power and times the DNS `lookups`. `calls` restarts and kills
a `served_app` under the load of `callers`. `command` runs them in turn.
"""
