"""A script that imports modules once, and then forks a process for each request: `fork_server.py SOCKET_FD MODULE...`.

A request comes from `worker_stub.py`, and the fork then runs the stub's script as the stub's interpreter would have.
The server exits when its standard input closes. If the server exits earlier, each stub runs its script itself.
"""

import gc
import importlib
import marshal
import os
import resource
import runpy
import select
import signal
import socket
import sys
from pathlib import Path
from typing import NoReturn

assert sys.platform == "linux"

STANDARD_STREAMS = 3
LIMITS = (resource.RLIMIT_NOFILE,)
"""The limits that Ray raises for its workers, after this server has started."""


def preload(modules: list[str]) -> None:
    """Import the modules, with the orch that this file belongs to."""
    gc.disable()
    sys.path.insert(0, str(Path(__file__).parents[3]))
    importlib.import_module("orch")
    del sys.path[0]
    for name in modules:
        importlib.import_module(name)
    gc.freeze()  # a collection in a fork would copy the pages of these objects
    gc.enable()


def accept_until_forked(listener: socket.socket) -> socket.socket | None:
    """Returns in each fork, with the connection to its stub. The server itself returns None when it should exit."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel reaps the forks
    while sys.stdin not in select.select([listener, sys.stdin], [], [])[0]:
        stub, _ = listener.accept()
        if os.fork() == 0:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            return stub
        stub.close()
    return None


def take_over(stub: socket.socket) -> list[str]:
    """Take the stub's streams, environment, directory, process group and limits. Returns the stub's command line."""
    _, streams, _, _ = socket.recv_fds(stub, 1, STANDARD_STREAMS)
    with stub.makefile("rb") as request:
        pid, arguments, variables = marshal.load(request)
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    # Unchanged variables stay in place, since Ray finds the memory for a process's title through the first variable.
    for name in os.environb.keys() - variables.keys():
        del os.environb[name]
    os.environb.update(variables.items() - os.environb.items())
    os.chdir(f"/proc/{pid}/cwd")
    group = os.getpgid(pid)
    os.setpgid(0, 0 if group == pid else group)  # Ray may kill the whole group of a worker that leads a group
    for limit in LIMITS:
        resource.setrlimit(limit, resource.prlimit(pid, limit))
    stub.sendall(b"1")
    return list(arguments)


def main(descriptor: int, modules: list[str]) -> NoReturn:
    """Serve requests. Each fork exits here too, which closes its connection and so ends its stub."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})  # as in Ray's processes, which outlast Ctrl-C
    with socket.socket(fileno=descriptor) as listener:
        preload(modules)
        has_threads = len(list(Path("/proc/self/task").iterdir())) > 1  # which a fork would lack
        stub = None if has_threads else accept_until_forked(listener)
    if stub is None:
        os._exit(0)  # the modules' exit handlers belong to the forks
    sys.argv = take_over(stub)
    runpy.run_path(sys.argv[0], run_name="__main__")
    sys.exit()


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
