"""HTTP throughput, and its effect on the failure detector.

    python -m benchmarks http                  about ten minutes, half of them for the detector
    python -m benchmarks http --alarm-s 0      the routes alone
    python -m benchmarks http --tiny --json    a smoke test

Reading order: `route` (throughput, compared with a bare ASGI app), `server` (the process under test), `tokens`
(the cost of a cluster token), `alarm` (a cluster with one node under load), `watched` (that node), `command`.
"""
