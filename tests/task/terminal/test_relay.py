"""A real launcher with its relay, and clients that connect through the real bridge."""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from orch.sdk.launch.uploads.libraries import task_package
from orch.task.environment import AUTO_SIGNAL, KILL_SIGNAL, TERMINAL
from orch.task.processes.stopping import kill_tree
from orch.task.readiness import is_ready
from orch.task.terminal.frames import PAIR, FrameReader, Kind, Terminal, bridge_command, frame
from tests.support.projects import write
from tests.support.stopped_runs import TRAINER
from tests.support.wait import TIMEOUT, wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
AWAITS_FILE = "import os, time\nwhile not os.path.exists('go'): time.sleep(0.02)\n"


class Client:
    def __init__(self, variables, name):
        command = bridge_command(name, has_image=False)
        self.bridge = subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.frames = []
        self._reader = FrameReader()

    @property
    def screen(self):
        return b"".join(body[PAIR.size :] for kind, body in self.frames if kind in (Kind.STDOUT, Kind.STDERR))

    def until(self, wanted):
        """Wait for a kind of frame, whose body is returned, or for output."""
        while not (wanted in self.screen if isinstance(wanted, bytes) else wanted in dict(self.frames)):
            assert is_ready(self.bridge.stdout.fileno(), TIMEOUT), self.frames
            data = self.bridge.stdout.read(1 << 16)
            assert data, self.frames
            self.frames += self._reader.feed(data)
        return dict(self.frames).get(wanted)

    def send(self, kind, body=b""):
        self.bridge.stdin.write(frame(kind, body))

    def close(self):
        with self.bridge:
            self.bridge.kill()


class Task:
    def __init__(self, local, stack):
        self.local, self._stack = local, stack
        for name, content in task_package().items():
            (local / name).parent.mkdir(parents=True, exist_ok=True)
            (local / name).write_bytes(content)
        self.variables = {"PATH": f"{Path(sys.executable).parent}:{os.defpath}", KILL_SIGNAL: AUTO_SIGNAL}
        self.variables |= dict.fromkeys(("NOMAD_TASK_DIR", "NOMAD_SECRETS_DIR", "HOME"), str(local))

    def start(self, program, *, is_shell=False, **variables):
        write(self.local, {"code/main.py": program})
        plan = {"command": ["bash", "--norc"], "shell": True} if is_shell else {"script": ["-u", "main.py"]}
        (self.local / "plan.json").write_text(json.dumps({**plan, "nodes": int(variables.get("WORLD_SIZE", 0))}))
        variables |= {**self.variables, TERMINAL: Terminal(30, 100, is_shell, "xterm").text()}
        command = [sys.executable, self.local / "lib/orch_task/entry.py", "run"]
        with (self.local / "out").open("ab") as out, (self.local / "err").open("ab") as err:
            self.process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=out, stderr=err)
        self._stack.callback(self._end, self.process)

    @staticmethod
    def _end(process):
        if process.poll() is None:
            kill_tree(process.pid)
        process.wait()

    def attach(self, name="first"):
        client = Client(self.variables, name)
        self._stack.callback(client.close)
        return client

    def result(self, client=None):
        """The exit code and the two logs."""
        if client is not None:
            client.until(Kind.END)
            client.close()
        return self.process.wait(TIMEOUT), (self.local / "out").read_text(), (self.local / "err").read_text()


@pytest.fixture
def task(tmp_path):
    with ExitStack() as stack:
        yield Task(tmp_path, stack)


def test_the_logs_stay_apart_and_have_no_password(task):
    task.start("import getpass, os, sys\nprint(getpass.getpass()[::-1], *os.get_terminal_size(2))\nsys.exit(input())")
    client = task.attach()
    client.until(b"Password: ")
    client.send(Kind.SIZE, PAIR.pack(40, 120))
    client.send(Kind.KEYS, b"secret\r")
    client.until(b"120 40\r\n")  # print writes the end of the line by itself
    client.send(Kind.KEYS, "failü\x7fed\r".encode())
    assert task.result(client) == (1, "Password: \nterces 120 40\nfailed\n", "failed\n")


@pytest.mark.parametrize(
    "read", ["sys.stdin.read()[0]", "input()", "getpass.getpass('')", "__import__('readline'); input()"]
)
def test_a_read_after_the_terminal_was_closed_gets_no_input_and_no_half_line(task, read):
    task.start(f"import getpass, sys\nprint('start')\ntry: {read}\nexcept (EOFError, IndexError): sys.exit(3)")
    client = task.attach()
    client.until(b"start")
    client.send(Kind.KEYS, b"half")
    client.send(Kind.HANG_UP)
    assert task.result()[0] == 3


@pytest.mark.parametrize("mode", ["", "tty.setcbreak(0, termios.TCSANOW)"])
def test_a_program_that_polls_for_keys_outlasts_its_terminal(task, mode):
    task.start(f"import os, termios, tty\n{mode}\nfor _ in range(4): os.read(0, 1)\nprint('done')")
    client = task.attach()
    client.until(Kind.READY)
    client.send(Kind.HANG_UP)
    assert task.result() == (0, "done\n", "")


def test_a_program_that_does_not_read_outlasts_its_terminal_and_can_get_another(task):
    task.start(f"{AWAITS_FILE}print(repr(input()))")
    client = task.attach()
    client.until(Kind.READY)
    client.send(Kind.HANG_UP)
    terminal = wait_until(lambda: terminal_with_input(task.process.pid), "the end of input")
    client = task.attach("second")
    client.until(Kind.READY)
    os.close(terminal)
    (task.local / "code/go").touch()
    client.send(Kind.KEYS, b"a\r")
    assert task.result(client) == (0, "a\n'a'\n", "")


def terminal_with_input(pid):
    for link in Path(f"/proc/{pid}/fd").iterdir():
        if link.resolve().name.isdecimal() and link.resolve().parent.name == "pts":
            terminal = os.open(link, os.O_RDONLY | os.O_NOCTTY)
            if is_ready(terminal, 0):
                return terminal
            os.close(terminal)
    return None


def test_only_the_same_client_takes_over_and_learns_what_has_arrived(task):
    task.start("print(input())")
    first = task.attach()
    relay_id, _ = PAIR.unpack(first.until(Kind.READY))
    first.send(Kind.KEYS, b"ab")
    first.until(b"ab")
    task.attach("other").until(Kind.BUSY)
    again = task.attach()
    assert PAIR.unpack(again.until(Kind.READY)) == (relay_id, 2)
    again.send(Kind.KEYS, b"c\r")
    assert task.result(again) == (0, "abc\nabc\n", "")


def test_output_never_waits_for_a_client_and_names_its_place_in_the_log(task):
    task.start("print('first attempt')")
    task.result()
    task.start(f"for number in range(3000): print(f'{{number:999}}')\n{AWAITS_FILE}")
    wait_until(lambda: (task.local / "out").stat().st_size == 3_000_014, "the output")
    client = task.attach()
    start, _ = PAIR.unpack(client.until(Kind.OFFSETS))
    (task.local / "code/go").touch()
    _, out, _ = task.result(client)
    assert start > 14 and out[start:].encode() == client.screen.replace(b"\r", b"")


def test_a_stop_by_the_user_ends_a_debugger(task):
    task.start("breakpoint()\nprint('on')")
    client = task.attach()
    client.until(b"(Pdb) ")
    client.send(Kind.STOPPING)
    task.process.send_signal(signal.SIGINT)
    assert "on\n" not in task.result(client)[1]


def test_a_command_in_a_shell_saves_before_the_task_ends(task):
    task.start(TRAINER, is_shell=True)
    client = task.attach()
    client.until(Kind.READY)
    client.send(Kind.KEYS, b"python main.py\r")
    wait_until((task.local / "code/ready").exists, "the program's start")
    client.send(Kind.HANG_UP)
    task.process.send_signal(signal.SIGINT)
    assert "training\nsaved SIGTERM\n" in task.result()[1]


@pytest.mark.parametrize("node", [0, 1])
def test_a_further_rank_has_no_input(task, node):
    gang = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": "1", "WORLD_SIZE": "2", "ORCH_GANG_GPUS": "2", "RANK": str(node)}
    task.start(
        "import os, sys\nif os.environ['RANK'] != '0': print(repr(sys.stdin.read()))", NODE_RANK=str(node), **gang
    )
    code, out, _ = task.result()
    assert (code, sorted(out.splitlines())) == (0, ["[rank 2] ''", "[rank 3] ''"] if node else ["[rank 1] ''"])
