"""Runs in a pod: sends the heartbeats of `worker`, and keeps looking it up on new connections, without retries.

    python3 client.py LOOKUP_URL HEARTBEAT_URL

Prints one line for each lookup, which is `ok` if the instance is passing.
"""

import json
import os
import sys
import threading
import time
from contextlib import suppress
from urllib.request import Request, urlopen

LOOKUPS_MAX = 20_000
LOOKUP_EVERY_S = 0.1
HEARTBEAT_EVERY_S = 5


def call(method, url, body=None, timeout_s=10):
    headers = {"Authorization": f"Bearer {os.environ['SHOAL_TOKEN']}", "Content-Type": "application/json"}
    with urlopen(Request(url, body, headers, method=method), timeout=timeout_s) as response:
        return json.load(response)


def send_heartbeats(url):
    for _ in range(LOOKUPS_MAX):
        with suppress(OSError):
            call("PUT", f"{url}/v1/cluster/heartbeats/worker", b'{"status": "passing"}', timeout_s=2)
        time.sleep(HEARTBEAT_EVERY_S)


def look_up(url):
    try:
        return "ok" if call("GET", f"{url}/v1/cluster/services/worker?passing")["instances"] else "no instance"
    except OSError as error:
        return repr(error)


def main(lookup_url, heartbeat_url):
    threading.Thread(target=send_heartbeats, args=(heartbeat_url,), daemon=True).start()
    for _ in range(LOOKUPS_MAX):
        sys.stdout.write(f"{look_up(lookup_url)}\n")
        time.sleep(LOOKUP_EVERY_S)


if __name__ == "__main__":
    main(*sys.argv[1:])
