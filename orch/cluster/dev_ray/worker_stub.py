"""A script that Ray starts in place of a worker: `python [-Xsetup=SCRIPT] -I -S worker_stub.py SOCKET ARGUMENT...`.

The stub asks the fork server at SOCKET to run `python ARGUMENT...`, and lives as long as that fork. With a setup
script, with options for the interpreter, or without a server, the stub becomes that command itself. The stub imports
little, because a worker's start waits for the stub.
"""

import _socket
import marshal
import os
import sys

assert sys.platform == "linux"

SETUP_OPTION = "setup"


def run_in_fork(path: str, arguments: list[str]) -> bool:
    """Returns when the fork has exited, or at once with False if no server has made a fork."""
    server = _socket.socket(_socket.AF_UNIX)
    streams = b"".join(number.to_bytes(4, sys.byteorder) for number in (0, 1, 2))
    try:
        server.connect(path)
        server.sendmsg([b"1"], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
        server.sendall(marshal.dumps((os.getpid(), arguments, dict(os.environb))))
        has_started = bool(server.recv(1))
    except OSError:
        return False
    if has_started:
        server.recv(1)
    return has_started


def main(path: str, arguments: list[str]) -> None:
    """Run the worker, in a fork if that is possible."""
    python, setup = sys.orig_argv[0], sys._xoptions.get(SETUP_OPTION)
    if setup:
        os.execv(python, [python, setup, *arguments])
    if arguments[0].startswith("-") or not run_in_fork(path, arguments):
        os.execv(python, [python, *arguments])


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
