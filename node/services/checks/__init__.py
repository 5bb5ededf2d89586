"""Health checks.

    runner           schedules checks, limits concurrency and applies thresholds
    result           the status and output of one run
    http, tcp, grpc, script, docker
                     one run of each kind
    certificates     loads the CA and the client certificate of checks
    alias            checks that mirror another service or node
    states           persists results across restarts

Network checks are built on `node.transport.http`.
"""
