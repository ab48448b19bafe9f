"""Starts the actors of `orch dev` as forks of one process, which imports Ray and orch while Ray itself starts.

Each actor would otherwise spend a second of CPU time on the same imports. Only the cluster's first workers are forks:
a restarted actor, and the workers of the user's own Ray tasks, start in Ray's usual way, without orch's modules.
"""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from orch.common.platform import LINUX
from orch.common.rpc.ray_internals import WORKER_MODULE
from orch.common.rpc.ray_releases import can_fork_workers

FORK_SERVER: Final = Path(__file__).with_name("fork_server.py")
WORKER_STUB: Final = Path(__file__).with_name("worker_stub.py")
ACTOR_MODULES: Final = (WORKER_MODULE, "orch.actors.preload")


class ForkServer(NamedTuple):
    """The address of a fork server."""

    socket_path: Path

    @property
    def stub_arguments(self) -> list[str]:
        """The interpreter's arguments that run a script through this server."""
        return ["-I", "-S", str(WORKER_STUB), str(self.socket_path)]

    def stop_forking(self) -> None:
        """Later scripts run in their own interpreters. The forks keep running."""
        self.socket_path.unlink(missing_ok=True)


@contextmanager
def fork_server(directory: Path, modules: Sequence[str] = ACTOR_MODULES) -> Iterator[ForkServer | None]:
    """A server with this process's environment; None outside Linux, with an unfit Ray, or if it cannot start."""
    if not (LINUX and can_fork_workers()):
        yield None
        return
    with ExitStack() as stack:
        server: ForkServer | None = ForkServer(directory / "fork")
        try:
            process = stack.enter_context(_start(directory / "fork", modules))
            stack.callback(process.kill)
        except OSError:
            server = None
        yield server


def _start(socket_path: Path, modules: Sequence[str]) -> subprocess.Popen[bytes]:
    """The socket listens at once, so a request waits until the server has its modules. Raises: OSError."""
    if sys.platform != "linux":
        raise NotImplementedError
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(socket_path))
        listener.listen()
        return subprocess.Popen(
            [sys.executable, "-P", FORK_SERVER, str(listener.fileno()), *modules],
            env={**os.environ, "OPENBLAS_NUM_THREADS": "1"},  # numpy's import would start threads
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            pass_fds=[listener.fileno()],
            process_group=0,  # as for Ray's daemons: see `ray_daemons.in_own_groups`
        )
