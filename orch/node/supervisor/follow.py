"""The supervisor of a container: copies its output and records its exit code.

The daemon (docker or podman) is queried with HTTP/1.0, one request for each connection. Output arrives in frames of an
8-byte header and a timestamped line. After a daemon restart the last timestamp says where to resume, so no line is lost
or duplicated.

The daemon's own view of the exit is unreliable: podman omits an exited container's last lines or never closes the
stream, and uses a full CPU while a client waits for a running container. So the main process is watched directly where
it is visible, the container is inspected regularly where it is not, and the remaining output is requested after the
exit.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import select
import socket
import sys
import time
from collections.abc import Sequence
from datetime import datetime
from functools import lru_cache
from typing import Any, Final, TypedDict

from orch.common.platform import LINUX, sockets
from orch.common.platform.pidfd import open_process

from .kill import read_control
from .messages import Exit, Follow
from .records import REQUEST_TIMEOUT, broadcast, broadcast_exit, own_marks, record
from .rotate import open_log
from .wire import receive

READ_SIZE: Final = 1 << 16
RETRY_DELAY: Final = 0.25
INSPECT_INTERVAL: Final = 5.0
"""Seconds without output after which a container is inspected, if its process is not visible from this host."""
DAEMON_TIMEOUT: Final = 600.0
"""Seconds that the daemon may be unreachable before the container counts as lost."""
MAX_REPEATED: Final = 1 << 20
"""Bytes of terminal output that are read again to find the resume position. Longer output resumes by time, which
is less exact."""
MAX_REJECTIONS: Final = 20
"""Failed requests for an exited container's last output, after which its exit is reported without that output."""
_STAMP: Final = re.compile(rb"([0-9T:-]{19})(?:\.([0-9]+))?(Z|[+-][0-9:]{5})")
STREAMS: Final = {1: "stdout", 2: "stderr"}


class Gone(Exception):
    """The daemon does not know the container."""


class Rejected(OSError):
    """The daemon responded with an error status."""


class Ended(Exception):
    """The container exited while it was followed."""


class ContainerState(TypedDict, total=False):
    """`State` of an inspected container."""

    Running: bool
    Pid: int
    ExitCode: int
    OOMKilled: bool
    Error: str
    StartedAt: str
    FinishedAt: str


class Follower:
    """Follows one container."""

    def __init__(self, spec: Follow, starter: socket.socket) -> None:
        self._spec = spec
        self._directory = spec["folder"]
        self._container = spec["container"]
        self._watchers = [starter]
        self._rejections = 0
        self._last = 0
        """Timestamp of the last line in ns. Podman 4 gives whole seconds."""
        self._seen_lines = 0
        """The number of lines with that timestamp that were written."""
        self._seen_bytes = 0
        """The number of bytes read from a terminal."""
        self._heard = 0.0
        """The time of a terminal's last output."""
        self._process = -1
        """A pidfd of the container's main process; -1 if the process is not visible from here."""
        self._has_ended = False
        self._missed_since = 0.0
        """When the daemon became unreachable; 0 while it is reachable."""
        logs = spec.get("logs")
        self._has_output = bool(logs)
        self._files = {name: open_log(logs, name) for name in STREAMS.values()} if logs else {}

    def run(self) -> list[socket.socket]:
        """Follow until the container exits. Returns the connections that were notified of the exit."""
        with sockets.listen(f"{self._directory}/ctl.sock") as self._listener:
            try:
                self._follow()
            finally:
                self._let_process_go()
        return self._watchers

    def _follow(self) -> None:
        record(self._directory, "state.json", {**self._spec["state"], **own_marks()})
        broadcast(self._watchers, {"started": self._spec["state"]})
        while True:
            try:
                self._find_process()
                if self._has_output and not self._has_ended:
                    with contextlib.suppress(Ended):
                        self._copy_output(live=True)
                    if self._goes_on():  # only the log stream broke, because the daemon restarted
                        self._serve(RETRY_DELAY)
                        continue
                ended = self._outcome()
                break
            except Gone:
                ended = {"exit_code": 0, "signal": 0, "error": "the container was removed outside orch"}
                break
            except OSError, ValueError:
                self._missed_since = self._missed_since or time.monotonic()
                if time.monotonic() - self._missed_since > DAEMON_TIMEOUT:
                    ended = {"exit_code": 0, "signal": 0, "error": "the container's daemon is still unreachable"}
                    break
                self._serve(RETRY_DELAY)
        with contextlib.suppress(FileNotFoundError):  # the node has cleaned up already
            record(self._directory, "exit.json", {**ended, "time": time.time_ns()})
        for file in self._files.values():
            file.close()
        broadcast_exit(self._watchers, ended)

    # --- the daemon ------------------------------------------------------------------------------------------

    def _ask(self, method: str, path: str, *, live: bool = False) -> tuple[socket.socket, bytes]:
        """Send a request. Returns the connection after the response's header, and the body bytes read so far."""
        connection = connect_daemon(self._spec["daemon"], self._spec.get("tls", ()))
        try:
            connection.sendall(f"{method} /containers/{self._container}/{path} HTTP/1.0\r\nHost: d\r\n\r\n".encode())
            head = b""
            while b"\r\n\r\n" not in head:
                self._wait_for(connection, live=live)
                data = connection.recv(READ_SIZE)
                if not data:
                    raise OSError("the daemon closed")
                head += data
            head, _, rest = head.partition(b"\r\n\r\n")
            status = int(head.split(None, 2)[1])
            if status == 404:
                raise Gone
            if status >= 400:
                raise Rejected(f"the daemon responded with status {status}")
            self._missed_since = 0.0
        except BaseException:
            connection.close()
            raise
        return connection, rest

    def _copy_output(self, *, live: bool) -> None:
        """Write the output that was not written before; with `live`, keep following. Raises: Ended."""
        query = f"logs?follow={int(live)}&stdout=1&stderr=1"
        if self._spec.get("tty"):
            seen = self._seen_bytes if self._seen_bytes <= MAX_REPEATED else 0
            if self._seen_bytes > seen:
                query += f"&since={self._heard}"
            connection, rest = self._ask("GET", query, live=live)
            with connection:
                has_found_place = self._copy_raw(connection, rest, seen, live=live)
            if not live and not has_found_place:  # the daemon has discarded the earliest output
                self._seen_bytes += MAX_REPEATED
                self._copy_output(live=False)
            return
        query += "&timestamps=1"
        if self._last:
            query += f"&since={self._last // 10**9}.{self._last % 10**9:09d}"
        connection, rest = self._ask("GET", query, live=live)
        with connection:
            self._copy_frames(connection, rest, live=live)

    def _copy_raw(self, connection: socket.socket, data: bytes, seen: int, *, live: bool) -> bool:
        """Copy a terminal's output, which has no timestamps, skipping `seen` bytes.

        Returns whether that many arrived.
        """
        while True:
            new = data[seen:]
            seen = max(seen - len(data), 0)
            if new:
                self._files["stdout"].write(new)
                self._seen_bytes += len(new)
                self._heard = time.time()
            self._wait_for(connection, live=live)
            data = connection.recv(READ_SIZE)
            if not data:
                return not seen

    def _copy_frames(self, connection: socket.socket, rest: bytes, *, live: bool) -> None:
        buffer = bytearray(rest)
        before, seen = self._last, self._seen_lines  # the daemon resends lines with the last timestamp read
        while True:
            at = 0
            while len(buffer) - at >= 8:
                length = int.from_bytes(buffer[at + 4 : at + 8], "big")
                if len(buffer) - at - 8 < length:
                    break
                text, _, line = bytes(buffer[at + 8 : at + 8 + length]).partition(b" ")
                stamp = nanoseconds(text) or self._last
                if stamp == before and seen:
                    seen -= 1
                elif stamp >= before:
                    self._files[STREAMS.get(buffer[at], "stdout")].write(line)
                    self._seen_lines = self._seen_lines + 1 if stamp == self._last else 1
                    self._last = stamp
                at += 8 + length
            del buffer[:at]
            self._wait_for(connection, live=live)
            data = connection.recv(READ_SIZE)
            if not data:
                return
            if live and self._process >= 0 and not self._goes_on():
                raise Ended  # podman omits lines at random from here on, and the count of seen lines would be wrong
            buffer += data

    def _find_process(self) -> None:
        """Open a pidfd for the container's main process, if that process is on this host."""
        self._let_process_go()
        state = self._inspect()
        if self._has_ended:
            return
        if LINUX:  # elsewhere, containers run in a virtual machine
            pid = int(state.get("Pid") or 0)
            try:
                self._process = open_process(pid)
                if self._container.encode() not in read_control(f"/proc/{pid}/cgroup"):
                    self._let_process_go()
            except OSError:  # the process just exited, or is on another host: ask the daemon
                self._let_process_go()
                self._serve(RETRY_DELAY)
                self._inspect()

    def _inspect(self) -> ContainerState:
        """The container's state according to the daemon, which also says whether the container has exited."""
        state = self._state()
        self._has_ended = not state.get("Running")
        return state

    def _let_process_go(self) -> None:
        if self._process >= 0:
            os.close(self._process)
            self._process = -1

    def _goes_on(self) -> bool:
        """Whether the container is running; also False if its process is not visible from this host."""
        return self._process >= 0 and not self._has_ended and not select.select([self._process], [], [], 0)[0]

    def _outcome(self) -> Exit:
        while self._goes_on():
            self._poll()
        self._read_json("POST", "wait")
        if self._has_output and self._rejections < MAX_REJECTIONS:
            try:
                self._copy_output(live=False)
            except Rejected:
                self._rejections += 1
                raise
        state = self._state()
        if state.get("Running"):
            raise OSError("the container runs on")
        code = int(state["ExitCode"])
        return {
            "exit_code": code,
            "signal": code - 128 if code in (137, 143, 130, 129, 134, 139) else 0,
            "oom_killed": bool(state.get("OOMKilled")),
            "error": str(state.get("Error") or ""),
        }

    def _state(self) -> ContainerState:
        state: ContainerState = self._read_json("GET", "json")["State"]
        return state

    def _read_json(self, method: str, path: str) -> Any:
        connection, body = self._ask(method, path)
        with connection:
            while True:
                self._wait_for(connection)
                data = connection.recv(READ_SIZE)
                if not data:
                    break
                body += data
        return json.loads(body)

    # --- the node --------------------------------------------------------------------------------------------

    def _wait_for(self, connection: socket.socket, *, live: bool = False) -> None:
        """Wait for the daemon, accepting watchers meanwhile; with `live`, only while the container runs.

        Raises: Ended.
        """
        timeout = INSPECT_INTERVAL if live and self._process < 0 else None
        ready: list[Any] = []
        while not (live and self._has_ended):
            if connection in ready:
                return
            ready = self._poll(connection, timeout=timeout)
            if not ready:
                self._inspect()
        raise Ended

    def _poll(self, *connections: socket.socket, timeout: float | None = None) -> list[Any]:
        """Wait for events, handle them, and return them; none after `timeout` seconds."""
        waiting: list[Any] = [self._listener, *connections]
        if self._process >= 0 and not self._has_ended:
            waiting.append(self._process)
        ready = select.select(waiting, [], [], timeout)[0]
        self._has_ended = self._has_ended or self._process in ready
        if self._listener in ready:
            self._accept()
        return ready

    def _serve(self, seconds: float) -> None:
        if select.select([self._listener], [], [], seconds)[0]:
            self._accept()

    def _accept(self) -> None:
        connection, _ = self._listener.accept()
        connection.settimeout(REQUEST_TIMEOUT)
        with contextlib.suppress(OSError, ValueError):
            received = receive(connection)
            if received is not None and received[0]["op"] == "watch":
                self._watchers.append(connection)
                return
        connection.close()


def connect_daemon(address: str, tls: Sequence[str] = ()) -> socket.socket:
    """A connection to `unix:///path`, `npipe:////./pipe/NAME` or `tcp://host:port`.

    `tls` has the files of the CA, the client certificate and its key; each may be "".
    """
    kind, _, place = address.partition("://")
    if sys.platform != "win32" and kind == "unix":
        return sockets.connect(place)
    if sys.platform == "win32" and kind == "npipe":
        return sockets.connect_pipe(place)
    host, _, port = place.rpartition(":")
    host = host.strip("[]")
    if not tls:
        return socket.create_connection((host, int(port)))
    import ssl  # here, because loading OpenSSL would enlarge every supervisor

    ca, certificate, key = tls
    context = ssl.create_default_context(cafile=ca or None)
    if certificate:
        context.load_cert_chain(certificate, key or None)
    with socket.create_connection((host, int(port)), REQUEST_TIMEOUT) as plain:
        connection = context.wrap_socket(plain, server_hostname=host)
    connection.settimeout(None)
    return connection


def nanoseconds(stamp: bytes) -> int:
    """An RFC 3339 time in any time zone as ns since the epoch; 0 for Go's zero time, or for anything else."""
    found = _STAMP.fullmatch(stamp)
    if found is None or stamp.startswith(b"0001"):
        return 0
    return _seconds(found[1] + found[3]) * 10**9 + int((found[2] or b"")[:9].ljust(9, b"0"))


@lru_cache(maxsize=4)
def _seconds(stamp: bytes) -> int:
    try:
        return int(datetime.fromisoformat(stamp.decode()).timestamp())
    except ValueError:
        return 0
