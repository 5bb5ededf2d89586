"""The DNS listener, which answers for Consul's names, such as `web.service.consul`.

Building a response with a DNS library takes longer than Consul needs for a whole query. So the records for a name and
type are encoded once, and cached until the catalog changes. Each query only shuffles them and packs those that fit.

Reading order: `query` (parsing), `records` (encoding), `names` (what a name means), `hosts` (what an address means),
`endpoints` (where instances are), `zone` and `reverse` (the records, read from the catalog), `response` (packing),
`responder` (the cache), `holding` (queries that wait for a starting node's catalog) and `server`.

With `--dns-recursor`, `forwarder` relays queries, `chain` joins CNAME chains, `recursors` shares lookups and ends
loops, `lookup` chooses the servers, `failures` says which to skip, and `upstream` has the sockets.
"""
