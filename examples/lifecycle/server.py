"""Responds to /NUMBER with the prediction of the model in weights/."""

import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

slope, offset = json.loads(Path("weights/line.json").read_text())


class Predict(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            x = float(self.path[1:])
        except ValueError:
            self.send_error(400, "the path must be a number")
            return
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"x": x, "y": round(slope * x + offset, 1)}).encode())


ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Predict).serve_forever()
