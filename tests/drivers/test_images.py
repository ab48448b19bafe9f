"""Unused images are garbage-collected, even if the daemon was down when they were due."""

from __future__ import annotations

import socketserver
import threading
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from types import SimpleNamespace

from docker.errors import APIError

from orch.drivers.container import DaemonClient
from orch.drivers.images import Images
from tests.support.ports import refusing_address
from tests.support.wait import wait_until


def test_an_image_is_removed_once_the_daemon_is_back(tmp_path: Path) -> None:
    address, removed = f"unix://{tmp_path}/d.sock", list[str]()

    class Daemon(BaseHTTPRequestHandler):
        """Accepts every removal request."""

        def do_DELETE(self) -> None:
            removed.append(self.path)
            self.send_response(200)
            self.send_header("Content-Length", "2")
            self.end_headers()
            self.wfile.write(b"[]")

        def address_string(self) -> str:
            """A Unix socket client has no address."""
            return ""

    images = Images(DaemonClient(address, version="1.41"), address, remove_delay=0.02)
    images._pulled.note("app:1")
    tries: list[str] = []
    remove = images._client.remove_image
    images._client.remove_image = lambda name: (tries.append(name), remove(name))
    images.release("app:1")
    wait_until(lambda: len(tries) > 1, "a second try")
    with socketserver.ThreadingUnixStreamServer(f"{tmp_path}/d.sock", Daemon) as daemon:
        threading.Thread(target=daemon.serve_forever).start()
        wait_until(lambda: removed, "the image to be removed")
        daemon.shutdown()
    assert [path.partition("?")[0] for path in removed] == ["/v1.41/images/app:1"]


def test_images_of_an_earlier_agent_are_removed_once_no_container_uses_them(tmp_path: Path) -> None:
    removed: list[str] = []
    holders = {"used:1"}

    class Daemon:
        """Rejects the removal of images that containers use."""

        def remove_image(self, name: str) -> None:
            if name in holders:
                raise APIError("conflict", response=SimpleNamespace(status_code=409))
            removed.append(name)

    ledger = tmp_path / "images.json"
    ledger.write_text('["used:1","idle:1"]')
    images = Images(Daemon(), "unix:///none", remove_delay=0.01, ledger=ledger)
    wait_until(lambda: removed == ["idle:1"] and ledger.read_text() == '["used:1"]', "the idle one to go")
    holders.clear()
    images.release("used:1")  # its task was started by the earlier agent
    wait_until(lambda: removed == ["idle:1", "used:1"] and ledger.read_text() == "[]", "the other one to go")


def test_proxy_variables_do_not_apply_to_the_daemon(monkeypatch):
    class Daemon(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'{"ApiVersion": "1.41"}')

    monkeypatch.setenv("http_proxy", f"http://{refusing_address()}")
    for name in ("no_proxy", "NO_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with socketserver.TCPServer(("127.0.0.1", 0), Daemon) as daemon:
        threading.Thread(target=daemon.handle_request, daemon=True).start()
        with DaemonClient(f"tcp://127.0.0.1:{daemon.server_address[1]}", version="auto") as client:
            assert client.api_version == "1.41"
