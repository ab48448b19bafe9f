"""A server for `orch serve`, which responds with the variable GREETING."""

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Greet(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(os.environ.get("GREETING", "hello").encode() + b"\n")


ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Greet).serve_forever()
