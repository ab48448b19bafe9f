"""A plugin's gRPC server: the handshake, the calls that every plugin has, and errors."""

# ruff: noqa: E402

from __future__ import annotations

import contextlib
import inspect
import os
import secrets
import sys
import tempfile
import threading
import traceback
from collections.abc import Iterator, Mapping
from concurrent import futures
from pathlib import Path
from typing import Any, Final, final

import grpc  # type: ignore[import-untyped]  # it has no types

assert sys.platform == "linux"

from orch.drivers.plugin import schema
from orch.drivers.plugin.schema import make
from orch.plugin.base import Plugin, PluginError
from orch.plugin.calls import Call
from orch.plugin.device_service import DeviceService
from orch.plugin.devices import DevicePlugin
from orch.plugin.driver_service import DriverService
from orch.plugin.drivers import TaskDriver
from orch.plugin.values import config_spec, read_config

MAX_CALLS: Final = 4096
"""Each running task keeps up to two calls open, and each open call has a thread."""


@final
class _BaseService[P: Plugin]:
    """Describes the plugin, and makes an instance from each configuration that the node sends."""

    def __init__(self, kind: type[P], type_code: int) -> None:
        self._kind, self._type_code = kind, type_code
        self._spec = config_spec(kind)
        self._plugin: P | None = None

    def plugin(self) -> P:
        if self._plugin is None:
            raise PluginError("the node has not configured the plugin yet")
        return self._plugin

    def calls(self) -> Mapping[str, Call]:
        info = {"name": self._kind.name, "plugin_version": self._kind.version, "type": self._type_code}
        return {
            "PluginInfo": Call("Nothing", lambda *_: make("PluginInfo", **info, plugin_api_versions=[schema.VERSION])),
            "ConfigSchema": Call("Nothing", lambda *_: make("ConfigSchema", spec=self._spec)),
            "SetConfig": Call("SetConfig", self._configure),
        }

    def _configure(self, request: Any, gone: threading.Event) -> Any:
        self._plugin = read_config(self._kind, request.msgpack_config)
        return make("Nothing")


def services_of(kind: type[TaskDriver[Any]] | type[DevicePlugin]) -> dict[str, Mapping[str, Call]]:
    """The calls of a plugin class, by service. Raises: PluginError for a class that is incomplete."""
    if not isinstance(kind, type) or not issubclass(kind, TaskDriver | DevicePlugin):
        raise PluginError(f"serve() takes a subclass of TaskDriver or DevicePlugin, not {kind!r}")
    needed = ("name", "config_type") if issubclass(kind, TaskDriver) else ("name",)
    missing = [name for name in needed if not hasattr(kind, name)]
    if missing or inspect.isabstract(kind):
        raise PluginError(f"{kind.__name__} must define {', '.join((*missing, *sorted(kind.__abstractmethods__)))}")
    if issubclass(kind, TaskDriver):
        driver = _BaseService(kind, schema.DRIVER_TYPE)
        return {schema.BASE: driver.calls(), schema.DRIVER: DriverService(kind, driver.plugin).calls()}
    device = _BaseService(kind, schema.DEVICE_TYPE)
    return {schema.BASE: device.calls(), schema.DEVICE: DeviceService(device.plugin).calls()}


def run(kind: type[TaskDriver[Any]] | type[DevicePlugin]) -> None:
    """Listen, print the handshake, and serve until the node ends the plugin."""
    try:
        services = services_of(kind)
    except PluginError as error:
        sys.exit(str(error))
    if os.environ.get("NOMAD_PLUGIN_MAGIC_COOKIE") != schema.COOKIE:
        sys.exit("This program is a plugin, which a node starts. Put the program in the node's plugin_dir.")
    ending = threading.Event()

    def shut_down(*_: object) -> Any:
        ending.set()
        return make("Nothing")

    services[schema.CONTROLLER] = {"Shutdown": Call("Nothing", shut_down)}
    handlers = [
        grpc.method_handlers_generic_handler(service, {name: _handler(call) for name, call in calls.items()})
        for service, calls in services.items()
    ]
    server = grpc.server(futures.ThreadPoolExecutor(MAX_CALLS), handlers=handlers)
    socket = Path(tempfile.gettempdir(), f"plugin{secrets.token_hex(8)}")
    mask = os.umask(0o077)  # whoever can connect can start tasks
    server.add_insecure_port(f"unix:{socket}")
    os.umask(mask)
    server.start()
    print(f"1|{schema.APP_PROTOCOL}|unix|{socket}|grpc", flush=True)
    with contextlib.suppress(KeyboardInterrupt):
        ending.wait()
    server.stop(grace=0.5).wait()
    socket.unlink(missing_ok=True)
    os._exit(0)  # a normal exit would wait for every call that is still in the plugin's own code


def _handler(call: Call) -> Any:
    def respond(request: Any, context: Any) -> Any:
        with _reporting_errors(context) as gone:
            return call.handle(request, gone)

    def stream(request: Any, context: Any) -> Iterator[Any]:
        with _reporting_errors(context) as gone:
            yield from call.handle(request, gone)

    return getattr(grpc, f"{call.shape}_rpc_method_handler")(
        respond if call.shape == "unary_unary" else stream,
        schema.kind(call.request).FromString,
        lambda message: message.SerializeToString(),
    )


@contextlib.contextmanager
def _reporting_errors(context: Any) -> Iterator[threading.Event]:
    """Turn an exception into the call's status. Yields an event that is set when the caller has gone."""
    gone = threading.Event()
    if not context.add_callback(gone.set):
        gone.set()
    try:
        yield gone
    except PluginError as error:
        if error.retry:
            context.set_trailing_metadata([(schema.STATUS_DETAILS, schema.recoverable_status(str(error)))])
        context.abort(grpc.StatusCode.UNKNOWN, str(error))
    except Exception as error:
        traceback.print_exc()
        context.abort(grpc.StatusCode.UNKNOWN, f"{type(error).__name__}: {error}")
