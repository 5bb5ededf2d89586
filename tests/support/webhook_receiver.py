"""An HTTP server that accepts webhooks."""

import json
import threading
from collections import defaultdict
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


@contextmanager
def receiving_webhooks(host="127.0.0.1"):
    """Yield the server's host:port, and a list of `[delivery ID, body]` for each path."""
    received = defaultdict(list)

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            received[self.path].append([self.headers["webhook-id"], body])
            self.send_response(204)
            self.end_headers()

    with ThreadingHTTPServer((host, 0), Receiver) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"{host}:{server.server_port}", received
        finally:
            server.shutdown()
