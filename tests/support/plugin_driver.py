"""An external task driver without `orch.plugin`, with the calls that `orch.plugin` does not use, such as `Init`.

It runs shell commands. At startup it checks the magic cookie, then prints the address that it listens on.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent import futures
from pathlib import Path
from typing import Any

import grpc
import msgspec
import psutil

from orch.drivers.plugin.schema import BASE, DRIVER, kind, make

NAME = "shell"


def attribute(name: str, type: str, *, required: bool = False) -> dict[str, Any]:
    return {"attr": {"name": name, "type": type, "required": required}}


class Shell:
    """Implements the task RPCs."""

    def __init__(self) -> None:
        self.tasks: dict[str, subprocess.Popen[bytes] | psutil.Process] = {}
        self.configs: dict[str, Any] = {}
        self.inits = 0

    def plugin_info(self, _: Any) -> Any:
        return make("PluginInfo", type=2, plugin_api_versions=["0.1.0"], plugin_version="1.0.0", name=NAME)

    def config_schema(self, _: Any) -> Any:
        default = {"primary": attribute("greeting", "string"), "default": {"literal": {"value": '"hi"'}}}
        return make("ConfigSchema", spec={"object": {"attributes": {"greeting": {"default": default}}}})

    def set_config(self, request: Any) -> Any:
        assert msgspec.msgpack.decode(request.msgpack_config)["greeting"] in ("hi", "hello")
        return make("Nothing")

    def init(self, _: Any) -> Any:
        self.inits += 1
        return make("Nothing")

    def shut_down(self, _: Any) -> Any:
        if marker := os.environ.get("MARKER"):
            Path(marker).touch()
        return make("Nothing")

    def task_schema(self, _: Any) -> Any:
        fields = {"command": attribute("command", "string", required=True), "args": attribute("args", "list(string)")}
        return make("ConfigSchema", spec={"object": {"attributes": fields}})

    def capabilities(self, _: Any) -> Any:
        return make("Capabilities", capabilities={"send_signals": True, "exec": True})

    def fingerprint(self, _: Any) -> Iterator[Any]:
        attributes = {f"driver.{NAME}": {"bool_val": True}, f"driver.{NAME}.version": {"string_val": "1.0.0"}}
        yield make("Fingerprint", attributes=attributes, health=2, health_description="Healthy")

    def start(self, request: Any) -> Any:
        assert self.inits == 1
        task = request.task
        config = msgspec.msgpack.decode(task.msgpack_driver_config)
        command = [config["command"], *(config["args"] or [])]
        directory = Path(task.alloc_dir, task.name)
        try:
            with open(task.stdout_path, "wb") as out, open(task.stderr_path, "wb") as err:
                process = subprocess.Popen(
                    command, env=dict(task.env), cwd=directory, stdin=subprocess.DEVNULL, stdout=out, stderr=err
                )
        except OSError as error:
            return make("Started", result=2, driver_error_msg=f"cannot run {command[0]}: {error.strerror}")
        self.tasks[task.id], self.configs[task.id] = process, task
        state = msgspec.msgpack.encode({"pid": process.pid})
        return make("Started", handle=make("Handle", version=1, config=task, state=1, driver_state=state))

    def recover(self, request: Any) -> Any:
        if request.task_id not in self.tasks:  # an earlier plugin process started the task
            self.tasks[request.task_id] = psutil.Process(msgspec.msgpack.decode(request.handle.driver_state)["pid"])
            self.configs[request.task_id] = request.handle.config
        return make("Nothing")

    def wait(self, request: Any) -> Any:
        code = self.tasks[request.task_id].wait()
        return make("Waited", result=_result(code or 0))

    def stop(self, request: Any) -> Any:
        process = self.tasks[request.task_id]
        process.send_signal(signal.Signals[request.signal])
        try:
            process.wait(request.timeout.seconds + request.timeout.nanos / 1e9)
        except subprocess.TimeoutExpired, psutil.TimeoutExpired:
            process.kill()
        return make("Nothing")

    def destroy(self, request: Any) -> Any:
        process = self.tasks.pop(request.task_id)
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
        process.wait()
        return make("Nothing")

    def inspect(self, request: Any) -> Any:
        process = self.tasks[request.task_id]
        code = process.poll() if isinstance(process, subprocess.Popen) else None if process.is_running() else 0
        status = {"id": request.task_id, "state": 1 if code is None else 2, "started_at": {"seconds": int(time.time())}}
        return make("Inspected", task=status if code is None else {**status, "result": _result(code)})

    def stats(self, request: Any) -> Iterator[Any]:
        pages = int(Path(f"/proc/{self.tasks[request.task_id].pid}/statm").read_text().split()[1])
        usage = {"memory": {"rss": pages * 4096}}
        yield make("StatsAnswer", stats={"id": request.task_id, "agg_resource_usage": usage})

    def signal(self, request: Any) -> Any:
        self.tasks[request.task_id].send_signal(signal.Signals[request.signal])
        return make("Nothing")

    def execute(self, request: Any) -> Any:
        task = self.configs[request.task_id]
        directory = Path(task.alloc_dir, task.name)
        done = subprocess.run(
            list(request.command), env=dict(task.env), cwd=directory, capture_output=True, check=False
        )
        return make("Executed", stdout=done.stdout, stderr=done.stderr, result=_result(done.returncode))

    def converse(self, requests: Iterator[Any]) -> Iterator[Any]:
        """Streaming exec without a terminal; stderr is merged into stdout."""
        setup = next(requests).setup
        directory = Path(self.configs[setup.task_id].alloc_dir, "main")
        pipe = subprocess.PIPE
        with subprocess.Popen(
            list(setup.command), cwd=directory, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT
        ) as run:
            assert run.stdin is not None and run.stdout is not None
            for request in requests:
                run.stdin.write(request.stdin.data)
                if request.stdin.close:
                    break
            run.stdin.close()
            while data := run.stdout.read(1000):
                yield make("ExecOutput", stdout={"data": data})
        yield make("ExecOutput", stdout={"close": True}, exited=True, result=_result(run.returncode))


def _result(code: int) -> dict[str, int]:
    return {"exit_code": 128 - code, "signal": -code} if code < 0 else {"exit_code": code}


def serve() -> None:
    """Listen, print the handshake, and serve until this process is killed."""
    if "NOMAD_PLUGIN_MAGIC_COOKIE" not in os.environ:
        sys.exit("This program is a plugin: it is started by a node, not by hand.")
    shell = Shell()
    unary: dict[str, tuple[str, Callable[[Any], Any]]] = {
        f"{BASE}/PluginInfo": ("Nothing", shell.plugin_info),
        f"{BASE}/ConfigSchema": ("Nothing", shell.config_schema),
        f"{BASE}/SetConfig": ("SetConfig", shell.set_config),
        f"{DRIVER}/TaskConfigSchema": ("Nothing", shell.task_schema),
        f"{DRIVER}/Init": ("Nothing", shell.init),
        f"{DRIVER}/Shutdown": ("Nothing", shell.shut_down),
        f"{DRIVER}/Capabilities": ("Nothing", shell.capabilities),
        f"{DRIVER}/StartTask": ("StartTask", shell.start),
        f"{DRIVER}/RecoverTask": ("RecoverTask", shell.recover),
        f"{DRIVER}/WaitTask": ("TaskId", shell.wait),
        f"{DRIVER}/StopTask": ("StopTask", shell.stop),
        f"{DRIVER}/DestroyTask": ("DestroyTask", shell.destroy),
        f"{DRIVER}/InspectTask": ("TaskId", shell.inspect),
        f"{DRIVER}/SignalTask": ("SignalTask", shell.signal),
        f"{DRIVER}/ExecTask": ("ExecTask", shell.execute),
    }
    streams = {
        f"{DRIVER}/Fingerprint": ("Nothing", shell.fingerprint),
        f"{DRIVER}/TaskStats": ("TaskStats", shell.stats),
    }

    def pack(message: Any) -> bytes:
        data: bytes = message.SerializeToString()
        return data

    class Calls(grpc.GenericRpcHandler):  # type: ignore[misc]  # grpc has no types
        def service(self, details: Any) -> Any:
            path = details.method.lstrip("/")
            if path == f"{DRIVER}/ExecTaskStreaming":
                return grpc.stream_stream_rpc_method_handler(
                    lambda messages, _: shell.converse(messages), kind("ExecInput").FromString, pack
                )
            request, response = unary.get(path) or streams.get(path) or ("", None)
            if response is None:
                return None
            wrap = grpc.unary_unary_rpc_method_handler if path in unary else grpc.unary_stream_rpc_method_handler
            found = response
            return wrap(lambda message, _: found(message), kind(request).FromString, pack)

    server = grpc.server(futures.ThreadPoolExecutor(64), handlers=[Calls()])
    path = f"{tempfile.mkdtemp(prefix='plugin')}/p.sock"
    server.add_insecure_port(f"unix:{path}")
    server.start()
    print(f"1|2|unix|{path}|grpc|", flush=True)
    threading.Event().wait()


if __name__ == "__main__":
    serve()
