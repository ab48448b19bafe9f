"""A user's terminal with an interactive bash, for commands that read keys."""

import os
import re
import signal
import subprocess
import sys
import termios
from contextlib import suppress
from pathlib import Path

import psutil

from orch.task.readiness import is_ready
from orch.task.terminal.transcript import SEQUENCE
from tests.support.wait import TIMEOUT, wait_until

PROMPT = r"<exit (\d+)>"


class UserTerminal:
    """`orch` is the installed command, on the cluster of `running`."""

    def __init__(self, running, directory, token=None):
        self.directory = directory
        self._master, own = os.openpty()
        self.resize(30, 100)
        self._mode = termios.tcgetattr(self._master)
        self._unmatched = self.shown = b""
        variables = {
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "ORCH_ADDR": running.address,
            "NOMAD_TOKEN": token or running.cluster.client.token,
            "PS1": "<exit $?>",
            "TERM": "xterm",
            "HISTFILE": "",
        }
        command = ["setsid", "--ctty", "bash", "--norc", "--noediting", "-i"]
        self._bash = subprocess.Popen(command, cwd=directory, env=variables, stdin=own, stdout=own, stderr=own)
        os.close(own)
        self.until(PROMPT)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def until(self, pattern):
        """The first match in the text after the match before."""
        while not (found := re.search(pattern, text := SEQUENCE.sub(b"", self._unmatched).decode(errors="replace"))):
            assert is_ready(self._master, TIMEOUT), text
            data = os.read(self._master, 1 << 16)
            self.shown += data
            self._unmatched += data
        self._unmatched = text[found.end() :].encode()
        return found

    def press(self, keys):
        os.write(self._master, keys.encode())

    def start(self, line):
        """Type a command that starts a run, and return the job's ID."""
        self.press(f"{line}\r")
        return self.until(r"Running as job (\S+)\s")[1]

    def exit_code(self):
        """Wait for the prompt, at which the terminal must have its first mode again."""
        code = int(self.until(PROMPT)[1])
        assert self.is_restored
        return code

    @property
    def is_restored(self):
        return termios.tcgetattr(self._master) == self._mode

    def resize(self, rows, columns):
        termios.tcsetwinsize(self._master, (rows, columns))

    def close(self):
        """As a closed window does."""
        if self._bash.poll() is None:
            commands = psutil.Process(self._bash.pid).children()
            os.close(self._master)
            self._bash.send_signal(signal.SIGHUP)
            self._bash.wait(TIMEOUT)
            wait_until(lambda: not any(map(_is_alive, commands)), "the end of the terminal's commands")


def _is_alive(process):
    with suppress(psutil.NoSuchProcess):
        return process.status() != psutil.STATUS_ZOMBIE
    return False
