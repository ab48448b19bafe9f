"""A receiver of notifications on loopback that can fail and hang."""

from __future__ import annotations

import json
import threading
from collections import deque
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

HANG = 0


class Receiver(ThreadingHTTPServer):
    """Responds with each of `statuses`, and then with `status`."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/hook/s3cret"
        self.statuses, self.status, self.attempts, self.accepted = deque(), 204, [], []
        self.released = threading.Event()


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        receiver = self.server
        request = (self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"])))
        status = receiver.statuses.popleft() if receiver.statuses else receiver.status
        receiver.attempts.append(request)
        if status == HANG:
            receiver.released.wait(60)
            return
        if status == 204:
            receiver.accepted.append(json.loads(request[2]))
        self.send_response(status)
        self.send_header("Location", "/elsewhere")
        self.end_headers()

    def log_message(self, *_):
        pass


@contextmanager
def receiving():
    with Receiver() as made:
        threading.Thread(target=made.serve_forever, args=(0.02,)).start()
        try:
            yield made
        finally:
            made.released.set()
            made.shutdown()


@pytest.fixture
def receiver():
    with receiving() as made:
        yield made
