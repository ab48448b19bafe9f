"""Opens a run's terminal when its task starts, and gives the terminal to the program once the packages are there."""

from __future__ import annotations

import fcntl
import os
import signal
import socket
import sys
import termios
from contextlib import ExitStack
from pathlib import Path

from ..environment import TERMINAL
from ..processes.init import exit_like
from .frames import PYTHON, SOCKET, Terminal
from .relay import Ends, Relay, set_size  # type: ignore[attr-defined, unused-ignore]

assert sys.platform != "win32"

IUTF8 = 0x4000
"""The input flag with which Backspace erases a whole character. Python names it only from 3.13 on."""

_opened: list[Ends] = []
"""In the launcher, until the program starts."""


def start_relay() -> None:
    """Continue in a child whose parent is the relay. If no terminal can be opened, the run has no input."""
    wanted = Terminal.parse(os.environ[TERMINAL])
    try:
        listener = _listen()
        ends = Ends(*os.openpty(), *os.openpty(), *os.pipe(), *os.pipe())
    except OSError as error:
        print(f"warning: the run has no terminal: {error}", file=sys.stderr)
        return
    mode = termios.tcgetattr(ends.terminal)
    mode[0] |= IUTF8
    termios.tcsetattr(ends.terminal, termios.TCSANOW, mode)
    set_size(ends, wanted.rows, wanted.columns)
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
    if child := os.fork():
        exit_like(Relay(child, ends, listener, is_shell=wanted.is_shell).run())
    signal.pthread_sigmask(signal.SIG_SETMASK, before)
    listener.close()
    for descriptor in (ends.master, ends.error_master, ends.setup_reader, ends.ready_reader):
        os.close(descriptor)
    os.dup2(ends.setup_writer, 2)  # on a terminal, installers draw progress bars, and git asks for logins
    _opened.append(ends)


def _listen() -> socket.socket:
    directory = os.environ["NOMAD_SECRETS_DIR"]
    with ExitStack() as stack:
        stack.callback(os.chdir, Path.cwd())
        os.chdir(directory)  # the whole path may be too long for a socket
        for name in (SOCKET, PYTHON):
            Path(name).unlink(missing_ok=True)  # of an earlier attempt
        Path(PYTHON).symlink_to(os.path.realpath(sys.executable))
        listener = socket.socket(socket.AF_UNIX)
        listener.bind(SOCKET)
    listener.listen()
    return listener


def take_terminal() -> None:
    """Make the terminal that of this process, if `start_relay` has opened one.

    Stderr is a second terminal, so that the logs stay apart. A shell edits its line and controls its jobs through
    stderr, so it gets one terminal for all streams.
    """
    if not _opened:
        return
    ends = _opened.pop()
    wanted = Terminal.parse(os.environ[TERMINAL])
    os.setsid()
    fcntl.ioctl(ends.terminal, termios.TIOCSCTTY, 0)
    os.dup2(ends.terminal, 0)
    os.dup2(ends.terminal, 1)
    os.dup2(ends.terminal if wanted.is_shell else ends.error_terminal, 2)
    os.environ.setdefault("TERM", wanted.name)
    os.write(ends.ready_writer, b".")
    for descriptor in (ends.terminal, ends.error_terminal, ends.setup_writer, ends.ready_writer):
        os.close(descriptor)
