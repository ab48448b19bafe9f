"""A replica's program for tests. It listens only on loopback, as llama-server does.

`/health` fails until the file `$LOADED` exists, if that variable is set. `/stream?FILE` sends a line, and its last line
once that file exists. Any other path responds with what the replica knows.
"""

import json
import os
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        path, _, query = self.path.partition("?")
        if path == "/exit":
            os._exit(3)
        facts = {"env": dict(os.environ), "headers": dict(self.headers), "file": ""}
        if path == "/read":
            facts["file"] = Path(query).read_text()
        body = b"first\nlast\n" if path == "/stream" else json.dumps(facts).encode()
        self.send_response(200 if Path(os.environ.get("LOADED", "/")).exists() else 503)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[:6])
        while path == "/stream" and not Path(query).exists():
            time.sleep(0.02)
        self.wfile.write(body[6:])

    def log_message(self, *arguments):
        pass


if __name__ == "__main__":
    print("listening", flush=True)
    ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
