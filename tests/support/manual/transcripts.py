"""Runs the `console` blocks of a page on a terminal, and compares what the commands print with what the page shows.

In a `console` block, a line that starts with `$ ` is a command, and the lines below it are its output. A line `...`
stands for any number of lines, and `...` within a line for any text. IDs, times and ports may differ, and so may the
width of columns, blank lines, the progress of transfers and the rest of a run's first line. Links to the web UI are
turned off. A command must exit with 0, unless the next command is `echo $?`.

Any other block whose first line is a comment with a file name, such as `# train.py`, is saved under that name.
"""

from __future__ import annotations

import os
import pty
import re
import subprocess
import termios
import threading
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from tests.support.manual.examples import examples
from tests.support.manual.shell import Shell
from tests.support.transfer_progress import PROGRESS
from tests.support.wait import TIMEOUT, wait_until

COLUMNS: Final = 200
RUN_ID: Final = re.compile(r"\b([a-z]\w*)-[0-9a-f]{12}\b")
MASKS: Final = {
    "<id>": r"\b[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}\b|\b[0-9a-f]{12}\b|\b[0-9a-f]{8}\b",
    "<time>": r"\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d)?(Z|[+-]\d\d:\d\d)?)?",
    "<duration>": r"\b(\d+h)?(\d+m)?\d+(\.\d+)? ?m?s\b",
    "<address>": r"\b\d+\.\d+\.\d+\.\d+:\d+",
}
READS: Final = re.compile(r"orch (status|ls|logs|queue|usage|service info|job (status|logs|outputs -list))\b|curl ")
"""Commands that change nothing. They are repeated until they match, since the state follows a command with a delay."""
STATUS: Final = "echo $?"


class Step(NamedTuple):
    command: str
    output: str


def steps(block: str) -> list[Step]:
    """The commands of a `console` block, each with the output that is shown."""
    pattern = r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)"
    return [Step(*groups) for groups in re.findall(pattern, block, re.MULTILINE)]


def commands(block: str) -> str:
    """A `console` block as a script."""
    return "".join(f"{step.command}\n" for step in steps(block))


def masked(output: str) -> list[str]:
    output = re.sub(f".*{PROGRESS}.*", "", output)
    output = re.sub(r"\|[# ]*\| (\d+/\d+) \[.*\]", r"|#| \1", output)
    output = re.sub(r"(Running as job [\w-]+).*", r"\1", output)
    for mask, pattern in MASKS.items():
        output = re.sub(pattern, mask, output)
    return [" ".join(line.split()) for line in output.splitlines() if line.strip()]


def matches(shown: str, printed: str) -> bool:
    pattern = ""
    for line in masked(shown):
        if line == "...":
            pattern += r"(?:.*\n)*?"
        else:
            pattern += ".*".join(map(re.escape, line.split("..."))) + r"\n"
    return re.fullmatch(pattern, "".join(f"{line}\n" for line in masked(printed))) is not None


def on_screen(written: str) -> str:
    """What remains on a terminal: of a line that was redrawn, the last version."""
    lines = re.sub(r"\x1b\[[\d;?]*[A-Za-z]", "", written).replace("\r\n", "\n").split("\n")
    return "\n".join(line.rpartition("\r")[2] for line in lines)


@dataclass
class Reader:
    """Follows one page from top to bottom, in an empty directory."""

    shell: Shell
    name: str = "project"
    """Of the directory. Readers that share a shell need different names."""
    run_ids: dict[str, str] = field(default_factory=dict)
    """The real job for each run ID that the page shows."""
    exit_code: int = 0

    def __post_init__(self) -> None:
        self.directory = self.shell.directory / self.name
        self.directory.mkdir()

    def follow(self, page: str) -> None:
        for block in examples():
            if block.page != page:
                continue
            if block.language == "console":
                shown = steps(block.text)
                for step, following in zip(shown, [*shown[1:], None], strict=True):
                    may_fail = following is not None and following.command == STATUS
                    self.check(step, str(block), may_fail=may_fail)
            elif name := re.match(r"# ([\w-]+\.\w+)\n", block.text):
                (self.directory / name[1]).write_text(self.shell.adapt(block.text))

    def check(self, step: Step, place: str, *, may_fail: bool) -> None:
        command = RUN_ID.sub(self._real_id, step.command).replace(STATUS, f"echo {self.exit_code}")
        printed = ""

        def is_as_shown() -> bool:
            nonlocal printed
            printed = self.type(command)
            return (may_fail or self.exit_code == 0) and matches(step.output, printed)

        is_right = False
        if READS.match(command):
            with suppress(AssertionError):
                is_right = wait_until(is_as_shown, interval=0.5, timeout=TIMEOUT / 2)
        else:
            is_right = is_as_shown()
        assert is_right, (
            f"{place}: `{command}` exited with {self.exit_code}, and printed\n{printed}\nnot\n{step.output}"
        )

    def _real_id(self, shown: re.Match[str]) -> str:
        """An ID that a command names for the first time stands for the newest run of that name."""
        if shown[0] not in self.run_ids:
            runs = [job for job in self.shell.jobs() if job["ID"].startswith(f"{shown[1]}-")]
            self.run_ids[shown[0]] = max(runs, key=lambda job: job["CreateIndex"])["ID"]
        return self.run_ids[shown[0]]

    def type(self, command: str) -> str:
        """Run a command with a terminal as its stdout and stderr, and return what the terminal shows."""
        screen, terminal = pty.openpty()
        termios.tcsetwinsize(terminal, (50, COLUMNS))
        process = subprocess.Popen(
            [*self.shell.launcher(self.directory), "bash", "-o", "pipefail", "-c", self.shell.adapt(command)],
            cwd=self.directory,
            env={**self.shell.environment, "TERM": "dumb", "ORCH_CLI_SHOW_HINTS": "false"},
            stdin=subprocess.DEVNULL,
            stdout=terminal,
            stderr=terminal,
        )
        os.close(terminal)
        chunks: list[bytes] = []

        def read() -> None:
            with suppress(OSError):  # how Linux reports that the terminal was closed
                while chunk := os.read(screen, 65536):
                    chunks.append(chunk)

        reading = threading.Thread(target=read, daemon=True)
        reading.start()
        try:
            self.exit_code = process.wait(2 * TIMEOUT)
        finally:
            process.kill()
            reading.join(TIMEOUT)
            os.close(screen)
        return on_screen(b"".join(chunks).decode())
