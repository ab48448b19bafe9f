"""A terminal with a shell's variables and directory, on which whole command lines are typed."""

import os
import re
import select
import signal
import subprocess

from tests.support.manual.transcripts import on_screen
from tests.support.transfer_progress import without_progress
from tests.support.wait import TIMEOUT

PROMPT = re.compile(r"<exit (\d+)>$")


class Terminal:
    """An interactive bash on a pseudo-terminal."""

    def __init__(self, shell):
        self.directory = shell.directory
        self._screen, own = os.openpty()
        environment = {**shell.environment, "PS1": "<exit $?>", "TERM": "dumb", "HISTFILE": ""}
        command = ["setsid", "--ctty", "bash", "--norc", "--noediting", "-i"]
        self._bash = subprocess.Popen(command, cwd=shell.directory, env=environment, stdin=own, stdout=own, stderr=own)
        os.close(own)
        self.until(PROMPT)

    def until(self, pattern):
        """What remains on the screen once it matches. `drawn` also has the lines that were erased."""
        data = b""
        while not re.search(pattern, text := on_screen(data.decode(errors="replace"))):
            assert select.select([self._screen], [], [], TIMEOUT)[0], text
            data += os.read(self._screen, 1 << 16)
        self.drawn = data.decode(errors="replace")
        return without_progress(text)

    def press(self, keys):
        os.write(self._screen, keys.encode())

    def type(self, line, code=0):
        """The lines between the command's echo and the next prompt."""
        self.press(f"{line}\n")
        text = self.until(PROMPT)
        assert int(PROMPT.search(text)[1]) == code, text
        return PROMPT.sub("", text).partition("\n")[2]

    def write(self, name, text):
        (self.directory / name).parent.mkdir(exist_ok=True)
        (self.directory / name).write_text(text)

    def close(self):
        self._bash.send_signal(signal.SIGHUP)
        self._bash.wait(TIMEOUT)
        os.close(self._screen)
