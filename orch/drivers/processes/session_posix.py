"""A command that runs beside a task on Linux or macOS, with open input and output."""

from __future__ import annotations

import contextlib
import fcntl
import os
import pty
import selectors
import socket
import struct
import sys
import termios
from collections.abc import Iterator
from typing import Final, final

from orch.model.errors import DriverError
from orch.node.processes.executor import Supervisors
from orch.node.processes.run_directory import exit_result
from orch.node.supervisor import wire
from orch.node.supervisor.messages import Command
from orch.task.pipes import read_widening, write_all

assert sys.platform != "win32"

READ_SIZE: Final = 256 << 10


@final
class SupervisedSession:
    """An exec session run by a task's supervisor, over pipes or a pseudo-terminal."""

    def __init__(self, supervisors: Supervisors, task_id: str, spec: Command) -> None:
        self._tty = spec["tty"]
        theirs: list[int]
        if self._tty:
            ours, slave = pty.openpty()
            self._input, self._outputs = ours, {ours: "stdout"}
            theirs = [slave, slave, slave]
        else:
            in_read, self._input = os.pipe()
            out_read, out_write = os.pipe()
            err_read, err_write = os.pipe()
            self._outputs = {out_read: "stdout", err_read: "stderr"}
            theirs = [in_read, out_write, err_write]
        try:
            self._connection = supervisors.ask(task_id, {"op": "exec", "spec": spec}, theirs)
        except DriverError:
            self._close_files()
            raise
        finally:
            for handle in set(theirs):
                os.close(handle)
        self._exit_code: int | None = None
        self._killed, self._killer = socket.socketpair()

    def write(self, data: bytes) -> None:
        with contextlib.suppress(BrokenPipeError):
            write_all(self._input, data)

    def close_input(self) -> None:
        if self._tty:
            self.write(b"\x04")
        elif self._input >= 0:
            os.close(self._input)
            self._input = -1

    def resize(self, rows: int, columns: int) -> None:
        if self._tty:
            fcntl.ioctl(self._input, termios.TIOCSWINSZ, struct.pack("HHHH", rows, columns, 0, 0))

    def output(self) -> Iterator[tuple[str, bytes]]:
        with selectors.DefaultSelector() as selector:
            for handle in self._outputs:
                selector.register(handle, selectors.EVENT_READ)
            selector.register(self._killed, selectors.EVENT_READ)
            while len(selector.get_map()) > 1:
                for key, _ in selector.select():
                    if key.fileobj is self._killed:  # a process that the command left behind may keep its output open
                        return
                    data = _read(key.fd)
                    if data:
                        yield self._outputs[key.fd], data
                    else:
                        selector.unregister(key.fd)

    def wait(self) -> int:
        if self._exit_code is None:
            self._connection.settimeout(None)
            response = wire.receive_response(self._connection)
            if response is None:
                raise DriverError("the task exited while the command ran")
            if "error" in response:
                raise DriverError(response["error"])
            self._exit_code = exit_result(response["exited"]).exit_code
        return self._exit_code

    def kill(self) -> None:
        for end in (self._connection, self._killer):  # the supervisor kills a command whose connection closes
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        for end in (self._connection, self._killer, self._killed):
            end.close()
        self._close_files()

    def _close_files(self) -> None:
        for handle in {self._input, *self._outputs}:
            if handle >= 0:
                os.close(handle)
        self._input, self._outputs = -1, {}


def _read(handle: int) -> bytes:
    try:
        return read_widening(handle, READ_SIZE)
    except OSError:  # the terminal's last user has exited
        return b""
