"""Small HTTP servers that record their requests, and can fail in the middle of one."""

import ssl
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

FAULTY_PATHS = {"/slow": "hangs", "/crash": "dies before the headers"}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.command, self.headers["Host"], body))
        self.server.paths.append(self.path)
        fault = FAULTY_PATHS.get(self.path, self.server.fault)
        self.close_connection = bool(fault)
        if fault == "hangs":
            time.sleep(0.5)
        if fault in ("hangs", "dies before the headers"):
            return
        text = str(self.server.port).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        if fault != "dies before the body":
            self.wfile.write(text)

    do_POST = do_PUT = do_GET

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    """Responds with its own port."""

    def __init__(self, fault="", certificate=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.port = self.server_address[1]
        self.fault = fault
        self.requests = []
        self.paths = []
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*certificate)
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def close(self):
        self.shutdown()
        self.server_close()
