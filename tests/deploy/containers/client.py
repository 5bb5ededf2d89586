"""Runs in a pod: keeps looking up `worker` on new connections, without retries.

    python3 client.py LOOKUP_URL REPLICAS [HEARTBEAT_URL]

Prints one line for each lookup, which is `ok` if that many replicas are passing. With HEARTBEAT_URL, it also sends the
heartbeats of the instance `worker`, and never registers it again.
"""

import json
import os
import ssl
import sys
import threading
import time
from contextlib import suppress
from urllib.request import Request, urlopen

LOOKUPS_MAX = 20_000
LOOKUP_EVERY_S = 0.1
HEARTBEAT_EVERY_S = 5
TLS = ssl.create_default_context(cafile=os.environ.get("SHOAL_CA_FILE"))


def call(method, url, body=None, timeout_s=10):
    headers = {"Authorization": f"Bearer {os.environ['SHOAL_TOKEN']}", "Content-Type": "application/json"}
    with urlopen(Request(url, body, headers, method=method), timeout=timeout_s, context=TLS) as response:
        return json.load(response)


def send_heartbeats(url):
    for _ in range(LOOKUPS_MAX):
        with suppress(OSError):
            call("PUT", f"{url}/v1/cluster/heartbeats/worker", b'{"status": "passing"}', timeout_s=2)
        time.sleep(HEARTBEAT_EVERY_S)


def look_up(url, replicas):
    try:
        instances = call("GET", f"{url}/v1/cluster/services/worker?passing")["instances"]
    except OSError as error:
        return repr(error)
    addresses = {one["address"] for one in instances}
    return "ok" if len(addresses) == replicas else f"{len(addresses)} replicas"


def main(lookup_url, replicas, heartbeat_url=None):
    if heartbeat_url:
        threading.Thread(target=send_heartbeats, args=(heartbeat_url,), daemon=True).start()
    for _ in range(LOOKUPS_MAX):
        sys.stdout.write(f"{look_up(lookup_url, int(replicas))}\n")
        time.sleep(LOOKUP_EVERY_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
