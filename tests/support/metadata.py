"""A metadata service on loopback that knows nothing."""

from __future__ import annotations

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class _NotFound(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_error(404)

    do_PUT = do_GET

    def log_message(self, *_: object) -> None:
        pass


def serve_no_cloud() -> str:
    """Respond with 404 until this process exits. Returns `host:port`."""
    server = ThreadingHTTPServer(("127.0.0.1", 0), _NotFound)
    threading.Thread(target=server.serve_forever, args=(60,), daemon=True).start()
    return f"127.0.0.1:{server.server_port}"
