"""What the client of a run's terminal does to keys and to output."""

import pytest

from orch.cli.runs.run_terminal import is_interactive_shell
from orch.cli.runs.terminal_keys import Escape, Typist
from orch.cli.runs.terminal_screen import CURSOR_DOWN, Screen


@pytest.mark.parametrize(
    ("typed", "sent", "leaves"),
    [
        ([b"~."], b"", True),
        ([b"ls\r", b"~", b"."], b"ls\r", True),
        ([b"ls\r~.more"], b"ls\r", True),
        ([b"~", b"/bin/x\r"], b"~/bin/x\r", False),
        ([b"cd ", b"~", b"."], b"cd ~.", False),
    ],
)
def test_the_escape_counts_only_at_the_start_of_a_line(typed, sent, leaves):
    left = []
    escape = Escape(lambda: left.append(True))
    assert (b"".join(map(escape.passed, typed)), bool(left)) == (sent, leaves)


class Session:
    def __init__(self):
        self.keys = b""

    def send(self, *_):
        pass

    def send_keys(self, keys):
        self.keys += keys


def test_keys_that_a_broken_connection_has_lost_are_sent_again_but_not_to_another_attempt():
    typist, first, second, third = Typist(), Session(), Session(), Session()
    typist.connect(first, 7, 0)
    typist.type(b"abc")
    typist.disconnect()
    typist.type(b"d")
    typist.connect(second, 7, 2)
    typist.connect(third, 8, 0)
    assert (first.keys, second.keys, third.keys) == (b"abc", b"cd", b"")


def test_the_users_terminal_adds_the_carriage_returns():
    screen = Screen()
    assert [screen.translate(part) for part in (b"a\r\nb\r", b"\nc\n")] == [b"a\nb\r", b"\nc" + CURSOR_DOWN]


def test_only_the_modes_that_a_program_has_left_behind_are_reset():
    screen = Screen()
    for part in (b"\x1b[?2004h\x1b[?10", b"49;1000h\x1b[?25l", b"\x1b[?2004l"):
        screen.translate(part)
    assert (screen.reset(), screen.reset()) == (b"\x1b[?1000l\x1b[?1049l\x1b[?25h", b"")


@pytest.mark.parametrize(
    ("line", "is_shell"),
    [("bash", True), ("/bin/zsh -l", True), ("bash job.sh", False), ("sh -c ls", False), ("python", False)],
)
def test_a_shell_without_a_command_is_interactive(line, is_shell):
    assert is_interactive_shell(line.split()) == is_shell
