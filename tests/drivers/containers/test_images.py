"""How long a pull may take, and when unused images are garbage-collected."""

from __future__ import annotations

import json
import socketserver
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from types import SimpleNamespace

import pytest
from docker.errors import APIError

from orch.drivers.containers import download
from orch.drivers.containers.client import DaemonClient
from orch.drivers.containers.images import Images
from orch.drivers.containers.policy import ContainerPolicy
from orch.model.errors import DriverError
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


@pytest.mark.parametrize(
    ("step", "seconds", "error"),
    [(1, 0, ""), (0, 0, "no progress for 100 s"), (1, 200, "longer than 200 s"), (0, 1000, "")],
)
def test_a_pull_lasts_while_it_advances_unless_a_timeout_is_stated(tmp_path, monkeypatch, step, seconds, error):
    """Each message takes a minute. With a step of 0 the daemon repeats the state of a stalled layer."""
    clock = SimpleNamespace(now=0, is_read=threading.Semaphore(0))
    monkeypatch.setattr(download, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(download, "IDLE_SECONDS", 100)

    class Daemon(BaseHTTPRequestHandler):
        def do_POST(self):
            with suppress(OSError):
                self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n")
                for number in range(10):
                    message = {"id": "a", "status": "Downloading", "progressDetail": {"current": number * step}}
                    self.wfile.write(json.dumps(message).encode() + b"\n")
                    clock.is_read.acquire(timeout=60)

    def pull():
        address = f"unix://{tmp_path}/d.sock"
        for _ in download.download(address, "1.41", "app", "1", "", seconds=seconds, cancellation=threading.Event()):
            clock.now += 60
            clock.is_read.release()

    with socketserver.UnixStreamServer(f"{tmp_path}/d.sock", Daemon) as daemon:
        threading.Thread(target=daemon.handle_request, daemon=True).start()
        if error:
            with pytest.raises(TimeoutError, match=error):
                pull()
        else:
            pull()
            assert clock.now == 600
        clock.is_read.release(10)


@pytest.mark.parametrize(
    ("response", "reason"),
    [
        (b'200 OK\r\n\r\n{"status": "Pulling"}\n{"errorDetail": {"message": "denied"}}\n', "denied"),
        (b'200 OK\r\n\r\n{"error": "denied"}\n', "denied"),
        (b'200 OK\r\n\r\n{"errorDetail": {"code": 1}}\n', "the daemon gave no reason"),
        (b'404 Not Found\r\n\r\n{"message": "no such image"}\n', "no such image"),
        (b"500 Error\r\n\r\n", "the daemon responded with status 500"),
        (b'200 OK\r\n\r\n{"status": "Done"}\n', ""),
    ],
)
def test_a_pull_names_its_api_version_and_finds_each_kind_of_failure(response, reason):
    paths = []

    class Daemon(BaseHTTPRequestHandler):
        def do_POST(self):
            paths.append(self.path)
            self.wfile.write(b"HTTP/1.0 " + response)

    with socketserver.TCPServer(("127.0.0.1", 0), Daemon) as daemon:
        threading.Thread(target=daemon.handle_request, daemon=True).start()
        images = Images(SimpleNamespace(api_version="1.52"), f"tcp://127.0.0.1:{daemon.server_address[1]}")
        assert images._try_pull("app:1", "", 60, SimpleNamespace(note=id), threading.Event()) == reason
    assert paths == ["/v1.52/images/create?fromImage=app&tag=1"]


def test_unused_images_stay_while_the_disk_has_room_and_the_oldest_go_first():
    present = {"old:1", "new:1"}
    disk = SimpleNamespace(capacity=2)
    daemon = SimpleNamespace(remove_image=present.remove)
    images = Images(daemon, "unix:///none", remove_delay=0.01, has_room=lambda: len(present) <= disk.capacity)
    for name in ("old:1", "new:1"):
        images._pulled.note(name)
        images.release(name)
        wait_until(lambda name=name: name in images._overdue, "the end of the delay")
    assert present == {"old:1", "new:1"}
    disk.capacity = 1
    wait_until(lambda: present == {"new:1"}, "the older image to go")
    disk.capacity = 0
    wait_until(lambda: not present, "the other image to go")


@pytest.mark.parametrize(
    ("options", "percent"),
    [({}, 70), ({"gc_disk_usage_threshold": "50"}, 40), ({"docker.cleanup.image.delay": "3m"}, 0)],
)
def test_a_stated_delay_holds_on_any_disk(options, percent):
    assert ContainerPolicy.of(options, "podman").keep_images_below == percent


@pytest.mark.parametrize(
    ("image", "was_pulled", "starts"), [("app:latest", True, False), ("app:latest", False, True), ("app:1", True, True)]
)
def test_whether_the_nodes_copy_runs_after_a_failed_pull(tmp_path, monkeypatch, image, was_pulled, starts):
    images = Images(None, "unix:///none", remove_delay=None)
    if was_pulled:
        images._pulled.note(image)
        images._overdue[image] = None
    monkeypatch.setattr(images, "_permitted", lambda name, task: name)
    monkeypatch.setattr(images, "_pull_for", lambda *_: "the registry is down")
    arguments = ({"image": image}, str(tmp_path), print, threading.Event())
    if starts:
        assert images.provide(*arguments, namespace="a") == image
    else:
        with pytest.raises(DriverError, match="the registry is down"):
            images.provide(*arguments, namespace="a")
