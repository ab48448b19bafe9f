"""A plugin process: started once, reattached to by the next node process, and called over its socket."""

from __future__ import annotations

import contextlib
import logging
import re
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final, final

import grpc  # type: ignore[import-untyped]  # it has no types
import msgspec

from orch.common.platform import processes
from orch.drivers.plugin import schema
from orch.drivers.plugin.config import complete, read_fields
from orch.drivers.schema import Written, check_config
from orch.model.errors import DriverError
from orch.node.processes.executor import SYSTEM_PATH, Supervisors
from orch.node.processes.run_directory import is_alive, read_state
from orch.node.supervisor.messages import Launch, Logs

PORTS: Final = (14000, 14512)
"""The port range for plugins that listen on loopback; the same as Nomad's."""
log: Final = logging.getLogger("orch.drivers")
_DIRECT: Final = (("grpc.enable_http_proxy", 0),)
START_TIMEOUT: Final = 30.0
CALL_TIMEOUT: Final = 60.0
EXIT_TIMEOUT: Final = 5.0
PLUGIN_PREFIX: Final = "plugin."
"""The prefix of plugins' IDs among supervised processes."""
BROKEN_OFF: Final = "Stream removed"
"""gRPC's message when the peer exits during a response; its status code is one that plugins also use."""
MAX_SOCKET_DIRECTORY: Final = 80
"""A socket's path has at most 107 bytes, and the plugin chooses the file name."""
_GREETING: Final = re.compile(r"^1\|\d+\|(unix|tcp)\|([^|\n]+)\|grpc(?:\|.*)?$", re.MULTILINE)


class Unimplemented(DriverError):
    """The plugin lacks a call."""


class MayPass(DriverError):
    """An error that a running plugin has marked as recoverable. `recoverable` itself means that the plugin is gone."""


@final
class PluginProcess:
    """One running plugin. `directory` holds its output, whose first line is its listening address."""

    def __init__(self, supervisors: Supervisors, program: Path, directory: Path, args: Sequence[str] = ()) -> None:
        self._supervisors = supervisors
        self._program = program
        self._args = tuple(args)
        self._directory = directory
        self._id = f"{PLUGIN_PREFIX}{program.name}"
        self._lock = threading.Lock()
        self._channel: grpc.Channel | None = None
        self._settings: Any = None
        self._is_driver = self._is_new = False

    @property
    def name(self) -> str:
        """The name of the plugin's program."""
        return self._program.name

    def introduce(self, settings: Written | None) -> str:
        """Configure the plugin, now and after each restart, and return its name. Raises: DriverError."""
        info = self.call(schema.BASE, "PluginInfo", schema.make("Nothing"), "PluginInfo")
        versions = list(info.plugin_api_versions)
        if versions and schema.VERSION not in (f"v{one.removeprefix('v')}" for one in versions):
            raise DriverError(f"the plugin needs the plugin API {' or '.join(versions)}, and orch has {schema.VERSION}")
        described = self.call(schema.BASE, "ConfigSchema", schema.make("Nothing"), "ConfigSchema").spec
        if problems := check_config(settings or {}, read_fields(described)):
            raise DriverError(f"the settings of the plugin {info.name} are wrong: {'; '.join(problems)}")
        packed = msgspec.msgpack.encode(complete(described, settings or {}))
        ports = {"driver": {"min_port": PORTS[0], "max_port": PORTS[1]}}
        wanted = schema.make("SetConfig", msgpack_config=packed, nomad_config=ports, plugin_api_version=schema.VERSION)
        self.call(schema.BASE, "SetConfig", wanted, "Nothing")
        self._settings, self._is_driver = wanted, info.type == schema.DRIVER_TYPE
        self._initialize(self._connected())
        return str(info.name)

    def call(self, service: str, method: str, request: Any, answer: str, timeout: float | None = CALL_TIMEOUT) -> Any:
        """A unary call. Raises: DriverError."""
        return self._ask(self._connected(), service, method, request, answer, timeout)

    def _ask(
        self, channel: grpc.Channel, service: str, method: str, request: Any, response: str, timeout: float | None
    ) -> Any:
        ask = channel.unary_unary(
            f"/{service}/{method}", request_serializer=_pack, response_deserializer=schema.kind(response).FromString
        )
        try:
            return ask(request, timeout=timeout)
        except grpc.RpcError as error:
            explained = explain(self._program.name, method, error)
            if explained.recoverable and channel is self._channel:  # its process may take a moment to exit
                self._supervisors.wait(self._id, EXIT_TIMEOUT)
            raise explained from None

    def stream(self, service: str, method: str, request: Any, answer: str, timeout: float | None = CALL_TIMEOUT) -> Any:
        """A response stream, which raises grpc.RpcError and can be cancelled."""
        return _stream(self._connected(), service, method, request, answer, timeout)

    def first(self, service: str, method: str, request: Any, answer: str) -> Any:
        """The first message of a response stream. Raises: DriverError."""
        stream = self.stream(service, method, request, answer)
        try:
            return next(stream)
        except StopIteration:
            raise DriverError(f"the plugin {self._program.name} sent no response to {method}") from None
        except grpc.RpcError as error:
            raise explain(self._program.name, method, error) from None
        finally:
            stream.cancel()

    def converse(self, service: str, method: str, requests: Iterator[Any], answer: str) -> Any:
        """A bidirectional stream."""
        ask = self._connected().stream_stream(
            f"/{service}/{method}", request_serializer=_pack, response_deserializer=schema.kind(answer).FromString
        )
        return ask(requests)

    def close(self, *, stop: bool = False) -> None:
        """Disconnect from the plugin; `stop` also terminates the plugin."""
        with self._lock:
            if self._channel is not None:
                self._channel.close()
                self._channel = None
            if stop:
                self._end()

    def _connected(self) -> grpc.Channel:
        """A channel to the plugin. Starts the plugin if it is not running, or on reattach if its executable changed."""
        with self._lock:
            is_running = self._is_running()
            if self._channel is None or not is_running:
                if not is_running or self._started_as() != self._version():
                    self._start()
                self._connect()
            return self._channel

    def _connect(self) -> None:
        if self._channel is not None:
            self._channel.close()
        self._channel = channel = grpc.insecure_channel(self._address(), _DIRECT)
        threading.Thread(target=_read_prints, args=(self._program.name, channel), daemon=True).start()
        if self._settings is not None:
            self._ask(channel, schema.BASE, "SetConfig", self._settings, "Nothing", CALL_TIMEOUT)
            self._initialize(channel)

    def _initialize(self, channel: grpc.Channel) -> None:
        """Call a driver's optional `Init` once in each of its processes. Raises: DriverError."""
        if self._is_driver and self._is_new:
            with contextlib.suppress(Unimplemented):
                self._ask(channel, schema.DRIVER, "Init", schema.make("Nothing"), "Nothing", CALL_TIMEOUT)
            self._is_new = False

    def _version(self) -> str:
        """A fingerprint that changes when the program is replaced."""
        found = self._program.stat()
        return f"{found.st_ino} {found.st_mtime_ns} {' '.join(self._args)}"

    def _started_as(self) -> str:
        with contextlib.suppress(FileNotFoundError):
            return (self._directory / "version").read_text()
        return ""

    def _is_running(self) -> bool:
        return is_alive(read_state(self._supervisors.run_folder(self._id)))

    def _start(self) -> None:
        self._end()
        self._directory.mkdir(parents=True, exist_ok=True, mode=0o700)
        (self._directory / "version").write_text(self._version())
        sockets = str(self._directory) if len(str(self._directory)) <= MAX_SOCKET_DIRECTORY else "/tmp"
        env = {"PATH": SYSTEM_PATH, "HOME": "/root", "TMPDIR": sockets}
        logs: Logs = {"folder": str(self._directory), "name": "output", "max_files": 2, "max_bytes": 10_000_000}
        spec: Launch = {
            "argv": [str(self._program), *self._args],
            "path": str(self._program),
            "env": {
                **env,
                "NOMAD_PLUGIN_MAGIC_COOKIE": schema.COOKIE,
                "PLUGIN_PROTOCOL_VERSIONS": schema.APP_PROTOCOL,
                "PLUGIN_MIN_PORT": str(PORTS[0]),
                "PLUGIN_MAX_PORT": str(PORTS[1]),
            },
            "cwd": "/",
            "logs": logs,
            "spares_children": True,  # the children are tasks, which the next plugin process recovers
        }
        self._supervisors.start(self._id, spec)
        self._is_new = True

    def _end(self) -> None:
        """Terminate the plugin, but not its tasks, and remove its files."""
        if self._is_running() and self._greeting():
            # A driver's optional `Shutdown`. The plugin is killed whatever the response.
            with contextlib.suppress(DriverError), grpc.insecure_channel(self._address(), _DIRECT) as channel:
                self._ask(channel, schema.DRIVER, "Shutdown", schema.make("Nothing"), "Nothing", EXIT_TIMEOUT)
        with contextlib.suppress(DriverError):  # the plugin has exited
            self._supervisors.signal(self._id, processes.KILL)
            self._supervisors.wait(self._id, CALL_TIMEOUT)
        self._supervisors.destroy(self._id)
        if greeting := self._greeting():
            Path(greeting[2]).unlink(missing_ok=True)
        for old in self._directory.glob("output.*"):
            old.unlink()

    def _greeting(self) -> re.Match[str] | None:
        strings = (path.read_text(errors="replace") for path in sorted(self._directory.glob("output.stdout.*")))
        return next(filter(None, map(_GREETING.search, strings)), None)

    def _address(self) -> str:
        """The plugin's listening address. Waits until the plugin has printed the address."""
        deadline = time.monotonic() + START_TIMEOUT
        while time.monotonic() < deadline:
            if greeting := self._greeting():
                return f"unix:{greeting[2]}" if greeting[1] == "unix" else greeting[2]
            if not self._is_running():
                self._supervisors.wait(self._id, CALL_TIMEOUT)  # its last output may not be written yet
                break
            time.sleep(0.02)
        errors = "".join(path.read_text(errors="replace") for path in self._directory.glob("output.stderr.*"))
        raise DriverError(f"the plugin {self._program} did not send the plugin handshake: {errors.strip()[-300:]}")


def _stream(
    channel: grpc.Channel, service: str, method: str, request: Any, response: str, timeout: float | None
) -> Any:
    ask = channel.unary_stream(
        f"/{service}/{method}", request_serializer=_pack, response_deserializer=schema.kind(response).FromString
    )
    return ask(request, timeout=timeout)


def _read_prints(name: str, channel: grpc.Channel) -> None:
    """Drain the plugin's output: a Go program dies when it writes to a pipe without a reader."""
    try:
        for printed in _stream(channel, schema.STDIO, "StreamStdio", schema.make("Nothing"), "Printed", None):
            log.debug("plugin %s: %s", name, printed.data.decode(errors="replace").rstrip())
    except grpc.RpcError, ValueError:  # the plugin has exited or lacks this RPC, or the channel was closed
        return


def _pack(message: Any) -> bytes:
    data: bytes = message.SerializeToString()
    return data


def explain(name: str, method: str, error: grpc.RpcError) -> DriverError:
    """The plugin's error. A plugin that has exited is a recoverable error, because it may be restarted."""
    code = error.code() if isinstance(error, grpc.Call) else None
    details = error.details() if isinstance(error, grpc.Call) else str(error)
    if code == grpc.StatusCode.UNIMPLEMENTED:
        return Unimplemented(f"the plugin {name} cannot {method}")
    if isinstance(error, grpc.Call) and schema.is_recoverable(error.trailing_metadata() or ()):
        return MayPass(str(details))
    is_gone = code == grpc.StatusCode.UNAVAILABLE or str(details).startswith(BROKEN_OFF)
    return DriverError(f"the plugin {name} has exited: {details}" if is_gone else str(details), recoverable=is_gone)
