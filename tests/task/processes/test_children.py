"""The processes of one node of a run: one for each GPU, with prefixed output."""

import io
import os
import signal
import subprocess
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.task.processes.children import copy_lines

MEMBER = "import sys; from orch.task.processes.member import run_member as run; "
MEMBER += "sys.exit(run(sys.executable, [sys.executable, '-c', sys.argv[1]], is_launcher=len(sys.argv) > 2))"
GANG = {"RANK": "1", "NODE_RANK": "1", "WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": "1"}


def member(code, *launcher):
    variables = {**os.environ, **GANG, "ORCH_GANG_GPUS": "3"}
    command = [sys.executable, "-c", MEMBER, code, *launcher]
    return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120)


@pytest.mark.slow
def test_a_script_runs_once_for_each_gpu_and_a_launcher_once():
    code = "import os; print(os.environ.get('LOCAL_RANK'), os.environ['WORLD_SIZE'])"
    assert sorted(member(code).stdout.splitlines()) == ["[rank 3] 0 6", "[rank 4] 1 6", "[rank 5] 2 6"]
    assert member(code, "launcher").stdout == "[rank 1] None 2\n"


@pytest.mark.slow
def test_one_failed_process_ends_the_others_with_its_exit_code():
    assert member("import os, signal; exit(7) if os.environ['RANK'] == '4' else signal.pause()").returncode == 7


@given(st.lists(st.sampled_from([b"a", b"\n", b"\r", b"\r\n"])).map(b"".join))
def test_prefixes_are_all_that_is_added_and_each_line_has_one(data):
    source, sink = os.pipe()
    os.write(sink, data)
    os.close(sink)
    copied = io.BytesIO()
    copy_lines(source, copied, b">")
    os.close(source)
    assert copied.getvalue().replace(b">", b"") == data
    assert all(line.startswith(b">") for line in copied.getvalue().splitlines() if b"a" in line)


LATE_SIGNAL = """
import os, signal, sys
from orch.task.processes.children import run_all

class Late:
    def __del__(self, kill=os.kill, pid=os.getpid(), number=int(sys.argv[1])):
        kill(pid, number)

late = Late()  # deleted after the interpreter has removed its signal handlers
sys.exit(run_all(["true"], [os.environ], lambda: ""))
"""


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_stop_signal_after_the_programs_exit_does_not_change_the_exit_code(number):
    """A rank that has heard of the stop from a peer may save and exit just before its own signal arrives."""
    assert subprocess.run([sys.executable, "-c", LATE_SIGNAL, str(int(number))], check=False).returncode == 0
