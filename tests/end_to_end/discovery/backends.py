"""HTTP backends for a load balancer to route to."""

import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.http import request


@contextmanager
def backend(name, address="127.0.0.1"):
    """Serve `name` at every path; yield the port."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(name.encode())

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer((address, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()


def routed_to(port, path="/"):
    """Return the name of the backend that responded, or else the status; 0 if the load balancer is not listening."""
    try:
        reply = request(port, "GET", path, timeout_s=10)
    except OSError:
        return 0
    return reply.text if reply.status == 200 else reply.status
