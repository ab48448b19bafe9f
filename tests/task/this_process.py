"""Lets the test's own process stand for a task: the sockets of its node, and the end of the task."""

import os
import socketserver
import threading
from contextlib import chdir, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from tests.support.wait import wait_until


class Request(NamedTuple):
    method: str
    target: str
    headers: dict
    body: bytes


def response(status, body=b"", headers=""):
    return f"HTTP/1.0 {status} Status\r\nContent-Length: {len(body)}\r\n{headers}\r\n".encode() + body


class TaskApi:
    """Responds with the `scripted` bytes in turn, and afterwards as a store whose blobs are written once."""

    def __init__(self):
        self.scripted = []
        self.blobs = {}
        self.requests = []
        self.connections = 0

    def serve(self, reader, writer):
        self.connections += 1
        while first_line := reader.readline():
            method, target, _ = first_line.decode().split()
            headers = dict(line.decode().strip().split(": ", 1) for line in iter(reader.readline, b"\r\n"))
            request = Request(method, target, headers, reader.read(int(headers["Content-Length"])))
            self.requests.append(request)
            data = self.scripted.pop(0) if self.scripted else self._blob_response(request)
            writer.write(data)
            if b"keep-alive" not in data:
                return

    def _blob_response(self, request):
        name = request.target.partition("?")[0].removeprefix("/v1/blob/")
        if request.method == "GET":
            return response(200, self.blobs[name]) if name in self.blobs else response(404)
        is_stored = self.blobs.setdefault(name, request.body) == request.body
        return response(200) if is_stored else response(409, b"the blob has other content")


@contextmanager
def listening(name, serve):
    """A socket of the node, with a call of `serve(reader, writer)` for each connection."""

    class Handler(socketserver.StreamRequestHandler):
        def handle(self):
            with suppress(ConnectionError):
                serve(self.rfile, self.wfile)

    with chdir(os.environ["NOMAD_SECRETS_DIR"]):  # the full path may be too long for a socket
        server = socketserver.ThreadingUnixStreamServer(name, Handler)
    server.daemon_threads = True
    with server:
        threading.Thread(target=server.serve_forever, args=(0.005,)).start()
        try:
            yield
        finally:
            server.shutdown()


def entries(directory="."):
    return sorted(path.name for path in Path(directory).iterdir())


def descriptors():
    """What each open descriptor of this process refers to."""
    found = {}
    for link in Path("/proc/self/fd").iterdir():
        with suppress(OSError):
            found[int(link.name)] = str(link.readlink())
    return found


def end_tasks(directory):
    """Close the files below the directory, and so release their locks, as the exit of a task does."""
    for descriptor, target in descriptors().items():
        if target.startswith(f"{directory}/"):
            os.close(descriptor)


def rewrite_in_secret(path, text):
    """Give a file another text of the same length, and its earlier modification time. Only its `ctime` tells."""
    before = path.stat()
    path.write_text(text)

    def has_new_ctime():
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
        return path.stat().st_ctime_ns != before.st_ctime_ns

    wait_until(has_new_ctime)
