"""The checks that this node runs.

result      CheckResult: status and output of one run
schedule    Timers: names with the times at which they are due
runner      CheckRunner: runs checks in their intervals, a bounded number at once
perform     one run of any kind
http, tcp, grpc, script, docker   one run of that kind; `exchange` is the HTTP client of two of them, `tls` is under it
response_head   the status line and headers of a response, parsed as Go does
proxy       HTTP_PROXY, HTTPS_PROXY and NO_PROXY, for HTTP and gRPC checks
threshold   how many results in a row change a check
alias       checks that mirror a service, here or on another node
ttl         checks whose owner must report in time
"""
