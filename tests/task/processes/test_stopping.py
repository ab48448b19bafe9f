"""A stop reaches the program behind shells and launchers once, and spares the processes that its save needs."""

import json
import os
import signal
import subprocess
import sys
from contextlib import suppress

import psutil
import pytest
from uv import find_uv_bin

from orch.task import entry
from orch.task.environment import AUTO_SIGNAL, KILL_SIGNAL
from orch.task.processes import stopping
from orch.task.processes.stopping import kill_tree
from tests.support.cases import cases
from tests.support.projects import write
from tests.support.stopped_runs import TRAINER
from tests.support.wait import wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")

WRAPPERS = {
    "script": "python train.py; exit $?",
    "nested": "sh -c 'bash -c \"python train.py; exit\"; exit'; exit",
    "tee": "python train.py 2>&1 | tee log | cat",
    "substitution": "exec > >(tee log); python train.py; exit",
    "loop": 'python train.py | while read -r line; do echo "$line"; done',
    "fed": "yes | python train.py",
    "background": "python train.py & wait",
    "cleanup": "trap 'rm -f lock' EXIT; python train.py & wait",
    "trap": "python train.py & trap 'kill -INT $!; wait' INT; trap 'kill -TERM $!; wait' TERM; wait",
    "timeout": "timeout 100 sh -c 'python train.py; exit'; exit",
    "uv": f"exec {find_uv_bin()} run --offline --no-cache --no-project sh -c 'python train.py; exit'",
    "system": "exec python -c 'import os; os.system(\"python train.py\")'",
}
SAMPLE = {("script", "SIGINT"), ("nested", "SIGTERM"), ("tee", "SIGINT"), ("trap", "SIGTERM"), ("uv", "SIGTERM")}
GANG = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": "1", "NODE_RANK": "0", "RANK": "0", "WORLD_SIZE": "2"}


def stopped(directory, line, name, *, is_gang=False, program=TRAINER):
    """The output of a wrapper until the task's first process has exited, when a node would kill the others."""
    write(directory, {"train.py": program, "train.sh": line})
    plan = {"command": ["bash", "train.sh"], "nodes": 2 * is_gang}
    env = {**os.environ, "NOMAD_TASK_DIR": str(directory), KILL_SIGNAL: name, **(GANG if is_gang else {})}
    command = [sys.executable, entry.__file__, json.dumps(plan)]
    with (directory / "out").open("w") as out:
        process = psutil.Popen(command, cwd=directory, env=env, stdin=subprocess.DEVNULL, stdout=out)
    family = [process]
    try:
        wait_until((directory / "ready").exists, "the program's start", 30)
        family += process.children(recursive=True)
        process.send_signal(signal.SIGINT if name == AUTO_SIGNAL else getattr(signal, name))
        process.wait(30)
        return (directory / "out").read_text()
    finally:
        for member in family:
            if member.is_running():
                member.kill()


@pytest.mark.parametrize(
    ("wrapper", "name"),
    [
        pytest.param(wrapper, name, marks=() if (wrapper, name) in SAMPLE else pytest.mark.extended)
        for wrapper in WRAPPERS
        for name in ("SIGINT", "SIGTERM")
    ],
)
def test_the_program_saves_with_its_worker(tmp_path, wrapper, name):
    assert stopped(tmp_path, WRAPPERS[wrapper], name) == f"training\nsaved {name}\n"


ONLY_SIGINT = TRAINER.replace("signal.SIGTERM, ", "")
CHOOSING = WRAPPERS | {
    "direct": "exec python train.py",
    "subprocess": 'exec python -c \'import subprocess; subprocess.run(["python", "train.py"])\'',
}


@pytest.mark.parametrize(
    ("wrapper", "name"),
    [
        (wrapper, name)
        for wrapper in CHOOSING
        for name in ("SIGINT", "SIGTERM")
        # `subprocess.run` kills its child at SIGINT, and these traps pass on the signal that they get.
        if name == "SIGTERM" or wrapper not in ("subprocess", "trap")
    ],
)
def test_without_a_named_signal_the_program_gets_sigterm_only_if_it_handles_that(tmp_path, wrapper, name):
    program = TRAINER if name == "SIGTERM" else ONLY_SIGINT
    assert stopped(tmp_path, CHOOSING[wrapper], AUTO_SIGNAL, program=program) == f"training\nsaved {name}\n"


@cases(
    "line, after",
    next_command_does_not_start=("python train.py; echo evaluates", ""),
    trap_for_exit_runs_after_the_save=("trap 'echo cleans up' EXIT; python train.py; echo evaluates", "cleans up\n"),
    trap_for_sigterm_runs=("trap 'echo trapped; exit' TERM; python train.py", "trapped\n"),
    two_traps_run=("trap 'echo one; exit' TERM; trap 'echo two' EXIT; python train.py", "one\ntwo\n"),
)
def test_after_a_chosen_sigterm_a_scripts(tmp_path, line, after):
    assert stopped(tmp_path, line, AUTO_SIGNAL) == f"training\nsaved SIGTERM\n{after}"


def test_each_rank_of_a_gang_gets_the_signal_that_it_handles(tmp_path):
    output = stopped(tmp_path, WRAPPERS["tee"], AUTO_SIGNAL, is_gang=True)
    assert output == "[rank 0] training\n[rank 0] saved SIGTERM\n"


@pytest.mark.parametrize("name", ["SIGTERM", "SIGUSR1"])
def test_a_member_of_a_gang_saves(tmp_path, name):
    assert stopped(tmp_path, WRAPPERS["tee"], name, is_gang=True) == f"[rank 0] training\n[rank 0] saved {name}\n"


def test_a_killed_tree_loses_its_parents_first(monkeypatch):
    script = "for i in $(seq 40); do sleep 60 & done; echo started; wait"
    killed = []
    kill = os.kill
    with subprocess.Popen(["sh", "-c", script], stdout=subprocess.PIPE) as shell:
        shell.stdout.readline()
        monkeypatch.setattr(os, "kill", lambda pid, number: (killed.append(pid), kill(pid, number)))
        kill_tree(shell.pid)
    assert killed[0] == shell.pid and len(killed) == 41


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_a_command_that_a_shell_starts_during_the_scan_gets_the_signal(shell, monkeypatch):
    scan = stopping._trees
    commands = []

    def slow_scan(roots):
        found = scan(roots)
        process.stdin.close()
        commands.extend(wait_until(lambda: [child for child in process.children() if child.name() == "sleep"], "sleep"))
        return found

    monkeypatch.setattr(stopping, "_trees", slow_scan)
    with psutil.Popen([shell, "-c", "read line; sleep 60; exit"], stdin=subprocess.PIPE) as process:
        try:
            stopping.Stop(signal.SIGTERM, [process.pid])
            wait_until(lambda: not is_running(commands[0]), "the end of the command", 10)
        finally:
            for command in filter(is_running, commands):
                command.kill()


def is_running(process):
    with suppress(psutil.NoSuchProcess):
        return process.status() != psutil.STATUS_ZOMBIE
    return False
