"""An image registry on the loopback address that can stall in the middle of a response."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import io
import json
import tarfile
import threading
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
CONFIG = "application/vnd.docker.container.image.v1+json"
LAYER = "application/vnd.docker.image.rootfs.diff.tar"


class Registry:
    """Serves the same single-program image under every name.

    The response stalls for paths that contain `stops_at`. `login` is the required `name:password`.
    """

    def __init__(self, address: str, program: Path) -> None:
        layer = io.BytesIO()
        with tarfile.open(fileobj=layer, mode="w") as tar:
            tar.add(program, "bin/sh")
            tar.addfile(tarfile.TarInfo(f"made-for-{uuid.uuid4()}"))  # unique, so that no daemon has the layer cached
        self.image = f"{address}/test/shell:1"
        self.stops_at = self.login = ""
        self.is_waiting = threading.Event()
        """Set when a client is waiting for a stalled response."""
        self._blobs: dict[str, bytes] = {}
        digest = self._keep(layer.getvalue())
        config = {
            "architecture": "amd64",
            "os": "linux",
            "config": {},
            "rootfs": {"type": "layers", "diff_ids": [digest]},
        }
        self._manifest = json.dumps(
            {
                "schemaVersion": 2,
                "mediaType": MANIFEST,
                "config": self._part(CONFIG, json.dumps(config).encode()),
                "layers": [self._part(LAYER, layer.getvalue())],
            }
        ).encode()

    @property
    def digest(self) -> str:
        """The digest of the image's manifest."""
        return _digest(self._manifest)

    def admits(self, authorization: str) -> bool:
        """Whether this Authorization header grants read access."""
        return not self.login or authorization == f"Basic {base64.b64encode(self.login.encode()).decode()}"

    def _keep(self, data: bytes) -> str:
        digest = _digest(data)
        self._blobs[digest] = data
        return digest

    def _part(self, kind: str, data: bytes) -> dict[str, str | int]:
        return {"mediaType": kind, "size": len(data), "digest": self._keep(data)}

    def answer(self, path: str) -> tuple[str, bytes]:
        """The content type and body for a path."""
        if "/manifests/" in path:
            return MANIFEST, self._manifest
        return "application/octet-stream", self._blobs.get(path.rpartition("/")[2], b"{}")


def _digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


@contextmanager
def registry(program: Path) -> Iterator[Registry]:
    """Serve an image whose shell is `program`."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_HEAD(self) -> None:
            self.do_GET()

        def do_GET(self) -> None:
            kind, data = served.answer(self.path)
            is_admitted = served.admits(self.headers.get("Authorization", ""))
            self.send_response(200 if is_admitted else 401)
            if not is_admitted:
                data = b"{}"
                self.send_header("WWW-Authenticate", 'Basic realm="images"')
            self.send_header("Docker-Distribution-Api-Version", "registry/2.0")
            self.send_header("Docker-Content-Digest", _digest(data))
            self.send_header("Content-Type", kind)
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            if self.command == "HEAD":
                return
            if served.stops_at and served.stops_at in self.path:
                self.wfile.write(data[: len(data) // 2])
                served.is_waiting.set()
                with contextlib.suppress(ConnectionError):
                    self.connection.recv(1)  # blocks until the client closes the connection
                self.close_connection = True
                return
            self.wfile.write(data)

        def log_message(self, format: str, *args: object) -> None:
            """Suppress the request log; tests read events instead."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        served = Registry(f"127.0.0.1:{server.server_port}", program)
        serving = threading.Thread(target=server.serve_forever)
        serving.start()
        try:
            yield served
        finally:
            server.shutdown()
            serving.join()
