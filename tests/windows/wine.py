"""A Windows host: a wine prefix in network and pid namespaces of its own, with only loopback."""

from __future__ import annotations

import fcntl
import os
import pty
import select
import shutil
import signal
import struct
import subprocess
import sys
import termios
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import psutil

from tests.support import wait
from tests.support.wait import wait_until

CHECKOUT: Final = Path(__file__).parents[2]
PYTHON: Final = CHECKOUT / ".venv" / "windows" / "python"
"""What `setup.sh` installs."""
LOADER, SERVER = "/usr/lib/wine/wine64", "/usr/lib/wine/wineserver"
TIMEOUT: Final = 500
ORCH: Final = ("-c", "from orch.cli.main import run; run()")


def missing() -> str:
    """Why wine cannot run here; empty if it can."""
    if not Path(LOADER).exists() or not (PYTHON.parent / "installed").exists():
        return "wine or Windows Python is not installed: run scripts/setup.sh --lane windows"
    return "" if os.getuid() == 0 else "only root can create the namespaces"


def windows_path(path: str | Path) -> str:
    """The name under which wine sees a file."""
    return "Z:" + str(path).replace("/", "\\")


class Wine:
    """Runs Windows and Linux programs in the namespaces. `close` kills them all."""

    def __init__(self, directory: Path) -> None:
        self.prefix = directory / "prefix"
        (directory / "home").mkdir(exist_ok=True)
        self.environment = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "HOME": str(directory / "home"),
            "TMPDIR": str(directory),
            "LANG": "C.UTF-8",  # code pages 1252 and 437
            "WINEPREFIX": str(self.prefix),
            "WINEDEBUG": "-all",
            # No download of Mono or Gecko, no menu entries, and no debugger that waits after a crash.
            # Python uses Microsoft's C runtime from conda-forge: wine's lacks functions that numpy calls.
            "WINEDLLOVERRIDES": "mscoree,mshtml,winemenubuilder.exe,winedbg.exe=;ucrtbase=n,b",
            "WINEPATH": ";".join(windows_path(PYTHON / part) for part in ("", "Library/lib/jvm/bin", "Library/bin")),
        }
        init = "ip link set lo up && echo ready && cat; exit"  # the shell reaps orphans until its input closes
        self._namespaces = subprocess.Popen(
            ["unshare", "--net", "--pid", "--mount-proc", "--kill-child", "bash", "-c", init],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        assert self._namespaces.stdout is not None
        assert self._namespaces.stdout.readline() == b"ready\n"
        self._init = psutil.Process(self._namespaces.pid).children()[0].pid

    def boot(self) -> None:
        """Create the prefix. Wine's services start here, so that they inherit no pipe of a test."""
        self.prefix.mkdir(exist_ok=True)
        for command in ([SERVER, "--persistent"], [LOADER, "wineboot", "--init"], [LOADER, "winecfg", "-v", "win10"]):
            silent = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
            with self.linux(*command, **silent) as process:
                assert process.wait(TIMEOUT) == 0, command

    def linux(
        self, *command: str, cwd: Path = CHECKOUT, env: Mapping[str, str] | None = None, **options: Any
    ) -> subprocess.Popen[bytes]:
        """Start a Linux program."""
        enter = ["nsenter", "--target", str(self._init), "--net", "--pid", "--mount", f"--wdns={cwd}"]
        return subprocess.Popen([*enter, *command], env={**self.environment, **(env or {})}, **options)

    def interrupt(self, process: subprocess.Popen[bytes]) -> None:
        """Send SIGINT to a Linux program; `nsenter`, its parent, would not pass the signal on."""
        for child in psutil.Process(process.pid).children():
            child.send_signal(signal.SIGINT)

    def start(
        self, *arguments: str, env: Mapping[str, str] | None = None, has_terminal: bool = False, **options: Any
    ) -> subprocess.Popen[bytes]:
        """Start Windows Python. With `has_terminal`, its standard input becomes its console."""
        session = ("setsid", "--ctty", "--wait") if has_terminal else ()
        variables = {"PYTHONPATH": windows_path(CHECKOUT), **(env or {})}
        return self.linux(*session, LOADER, str(PYTHON / "python.exe"), *arguments, env=variables, **options)

    def python(self, *arguments: str, given: bytes = b"", **options: Any) -> subprocess.CompletedProcess[bytes]:
        """Run Windows Python to its exit, with pipes as its input and output."""
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with self.start(*arguments, **pipes, **options) as process:
            try:
                output, errors = process.communicate(given, TIMEOUT)
            finally:
                process.kill()
        return subprocess.CompletedProcess(arguments, process.returncode, output, errors)

    def orch(self, *arguments: str, code: int = 0, **options: Any) -> bytes:
        """Run the CLI on Windows, check its exit code, and return its standard output."""
        done = self.python(*ORCH, *arguments, **options)
        assert done.returncode == code, (done.stdout + done.stderr).decode("cp1252", "replace")
        return done.stdout

    @contextmanager
    def killing_daemons(self) -> Iterator[None]:
        """At the end, kill the processes that were started within this context and have outlived their parents."""
        before = set(psutil.Process(self._init).children(recursive=True))
        try:
            yield
        finally:
            for process in set(psutil.Process(self._init).children(recursive=True)) - before:
                with suppress(psutil.NoSuchProcess):
                    process.kill()

    def close(self, *, keep_prefix: bool = False) -> None:
        """End the pid namespace, and with it every process."""
        self._namespaces.communicate(timeout=TIMEOUT)
        if not keep_prefix:
            shutil.rmtree(self.prefix, ignore_errors=True)


class Console:
    """The CLI on a Windows console, which wine shows on a pseudo-terminal."""

    def __init__(self, wine: Wine, *arguments: str, prelude: str = "") -> None:
        """`prelude` is Python code that runs in the CLI's process before the CLI."""
        self.terminal, theirs = pty.openpty()
        fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", 30, 100, 0, 0))
        streams = {"stdin": theirs, "stdout": theirs, "stderr": theirs}
        self.process = wine.start("-c", f"{prelude}\n{ORCH[1]}", *arguments, has_terminal=True, **streams)
        os.close(theirs)
        self.screen = b""

    def type(self, text: str) -> None:
        os.write(self.terminal, text.encode())

    def shows(self, text: str) -> None:
        while text.encode() not in self.screen:
            assert self._read(wait.TIMEOUT), self.screen

    def exit_code(self) -> int:
        """Wait for the exit, and keep reading so that the console does not block."""
        wait_until(lambda: not self._read(0) and self.process.poll() is not None, "the exit")
        return self.process.returncode

    def _read(self, timeout: float) -> bool:
        with suppress(OSError):  # the console has closed
            if select.select([self.terminal], [], [], timeout)[0]:
                self.screen += os.read(self.terminal, 4096)
                return True
        return False


@contextmanager
def console(wine: Wine, *arguments: str, prelude: str = "") -> Iterator[Console]:
    opened = Console(wine, *arguments, prelude=prelude)
    try:
        yield opened
    finally:
        os.close(opened.terminal)
        opened.process.kill()
        opened.process.wait()
