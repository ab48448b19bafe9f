"""Draw the README's picture of a terminal from a real session: `python -m scripts.docs.terminal`.

The script starts `orch dev`, types `COMMANDS` into a pseudo-terminal, and writes what they print to docs/terminal.svg.
IDs and times differ in every run, so `scripts.generate` leaves the picture alone. Run this script after a change to
what those commands print.
"""

from __future__ import annotations

import os
import pty
import re
import signal
import socket
import subprocess
import sys
import tempfile
import termios
import textwrap
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from html import escape
from pathlib import Path
from typing import Final

DOCS: Final = Path(__file__).parents[2] / "docs"
COMMANDS: Final = (
    "orch run python train.py",
    "orch outputs",
    "orch run -array 1-3 printenv ORCH_ARRAY_INDEX",
    "orch ls",
)
COLUMNS: Final = 110
START_SECONDS: Final = 120
CHARACTER_WIDTH, LINE_HEIGHT, MARGIN = 8.45, 20, 18
"""In pixels, for a monospace font of 14 pixels."""


def quickstart_script() -> str:
    """The `train.py` of the manual's first page."""
    page = (DOCS / "quickstart.md").read_text("utf-8")
    return page.partition("```python\n")[2].partition("```")[0]


@contextmanager
def dev_cluster() -> Iterator[dict[str, str]]:
    """Run `orch dev` on a free port, and give the environment in which commands reach only that cluster."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    environment = {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "HOME": str(Path.home()),
        "TERM": "dumb",
        "ORCH_ADDR": f"http://127.0.0.1:{port}",
        "ORCH_CONTEXT": "none",
        "ORCH_CLI_SHOW_HINTS": "false",
    }
    with subprocess.Popen(["orch", "dev", "-temporary", f"-http-port={port}"], env=environment) as cluster:
        try:
            deadline = time.monotonic() + START_SECONDS
            while (
                b"ready" not in subprocess.run(["orch", "node", "status"], env=environment, capture_output=True).stdout
            ):
                if cluster.poll() is not None or time.monotonic() > deadline:
                    sys.exit("`orch dev` did not start")
                time.sleep(1)
            yield environment
        finally:
            cluster.send_signal(signal.SIGINT)


def typed(command: str, directory: str, environment: dict[str, str]) -> list[str]:
    """The lines that a command leaves on a terminal."""
    screen, terminal = pty.openpty()
    termios.tcsetwinsize(terminal, (50, COLUMNS))
    process = subprocess.Popen(
        ["sh", "-c", command], cwd=directory, env=environment, stdin=terminal, stdout=terminal, stderr=terminal
    )
    os.close(terminal)
    written = b""
    with suppress(OSError):  # how Linux reports that the terminal was closed
        while chunk := os.read(screen, 65536):
            written += chunk
    os.close(screen)
    text = re.sub(r"\x1b\[[\d;?]*[A-Za-z]", "", written.decode()).replace("\r\n", "\n")
    if process.wait():
        sys.exit(f"`{command}` failed:\n{text}")
    redrawn = [line.rpartition("\r")[2] for line in text.rstrip().split("\n")]
    return [row for line in redrawn for row in textwrap.wrap(line, COLUMNS) or [""]]


def picture(lines: list[str]) -> str:
    """An SVG image of a dark terminal, with the commands in a brighter colour."""
    width = round(COLUMNS * CHARACTER_WIDTH) + 2 * MARGIN
    height = len(lines) * LINE_HEIGHT + 2 * MARGIN
    rows = []
    for number, line in enumerate(lines):
        baseline = MARGIN + number * LINE_HEIGHT + 14
        colour = "#7ee787" if line.startswith("$ ") else "#d0d7de"
        rows.append(f'<text x="{MARGIN}" y="{baseline}" fill="{colour}" xml:space="preserve">{escape(line)}</text>\n')
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}"'
        ' font-family="Menlo, Consolas, DejaVu Sans Mono, monospace" font-size="14">\n'
        f'<rect width="{width}" height="{height}" rx="8" fill="#161b22"/>\n{"".join(rows)}</svg>\n'
    )


def main() -> None:
    lines: list[str] = []
    with tempfile.TemporaryDirectory() as directory, dev_cluster() as environment:
        Path(directory, "train.py").write_text(quickstart_script())
        for command in COMMANDS:
            lines += [f"$ {command}", *typed(command, directory, environment), ""]
    (DOCS / "terminal.svg").write_text(picture(lines[:-1]), "utf-8")


if __name__ == "__main__":
    main()
