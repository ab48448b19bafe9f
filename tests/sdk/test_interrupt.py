"""Ctrl-C in an attached `orch run`."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.projects import write

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform == "win32", reason="needs signals")]

TRAINER = """
    import pathlib, sys, time

    try:
        print("training", flush=True)
        time.sleep(300)
    except KeyboardInterrupt:
        print("saving", flush=True)
        time.sleep(float(sys.argv[1]))
        pathlib.Path("ckpt/state").write_text("3")
        print("saved")
"""


@contextmanager
def interrupted(running, directory, save_seconds):
    write(directory, {"train.py": TRAINER})
    env = {**os.environ, "ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}
    flags = ["-checkpoint=ckpt", "-kill-timeout=30s", "-cpus=0.1", "-memory=128MiB"]
    command = [Path(sys.executable).with_name("orch"), "run", *flags, "train.py", str(save_seconds)]
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=directory, env=env, text=True, **pipes) as process:
        try:
            assert process.stdout.readline() == "training\n"
            process.send_signal(signal.SIGINT)
            yield process
        finally:
            process.kill()


def test_the_last_save_is_shown_and_can_be_resumed(running, tmp_path):
    with interrupted(running, tmp_path, 0) as process:
        assert process.stdout.read() == "saving\nsaved\n"
        errors = process.stderr.read()
        assert process.wait() == 130
    assert "Stopped job train-" in errors
    assert "put `-resume train-" in errors


def test_a_second_interrupt_does_not_wait(running, tmp_path):
    with interrupted(running, tmp_path, 300) as process:
        assert process.stdout.readline() == "saving\n"
        assert any("another Ctrl-C" in line for line in process.stderr)
        process.send_signal(signal.SIGINT)
        assert process.wait(60) == 130
        job = running.cluster.job(process.stderr.read().split("Stopped job ")[1].split()[0])
    assert running.cluster.client.get(f"/v1/job/{job.id}").data["Stop"]
