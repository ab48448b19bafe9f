"""An attached `orch run` through outages and a revocation."""

import asyncio
import inspect
import os
import subprocess
import sys
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from orch.sdk.client.log_position import LogPosition
from orch.server.api.http.server import serve
from tests.support.projects import write
from tests.support.wait import wait_until

SCRIPT = """
    import os, time
    for step in "abc":
        print(step, flush=True)
        while not os.path.exists(f"{os.environ['NOMAD_ALLOC_DIR']}/{step}"):
            time.sleep(0.02)
"""


@pytest.mark.parametrize(
    ("again", "expected"),
    [
        ([("0", b"abcd"), ("1", b"efgh")], b"gh"),
        ([("1", b"ef"), ("1", b"g"), ("2", b"h")], b"gh"),
        ([("0", b"[cut]gh")], b"[cut]gh"),
    ],
    ids=["grown", "rotated", "the end from history"],
)
def test_a_second_stream_delivers_the_rest(again, expected):
    position = LogPosition()

    def read(parts):
        return b"".join(position.new_bytes({"File": file, "Data": data} for file, data in parts))

    assert read([("0", b"ab"), ("0", b"cd"), ("1", b"ef")]) == b"abcdef"
    assert read(again) == expected


@contextmanager
def attached(directory, address, token):
    """A run that has printed its first line. Its streams go to the files `out` and `err`."""
    write(directory, {"project/main.py": SCRIPT})
    command = [Path(sys.executable).with_name("orch"), "run", "-memory=200MiB", "main.py"]
    env = {**os.environ, "ORCH_ADDR": address, "NOMAD_TOKEN": token}
    with (
        (directory / "out").open("w") as out,
        (directory / "err").open("w") as err,
        subprocess.Popen(command, cwd=directory / "project", env=env, stdout=out, stderr=err) as process,
    ):
        try:
            wait_for_text(directory / "out", "a\n")
            yield process
        finally:
            process.kill()


def wait_for_text(path, text):
    wait_until(lambda: text in path.read_text(), repr(text), 30)


@pytest.mark.slow
def test_output_continues_after_restarts_of_the_agent_and_the_server(running, tmp_path):
    local = running.local
    server_id = running.follower.id
    port = int(running.address.rpartition(":")[2])

    async def stop_agent():
        local.peers.remove("node-n1")
        await local.nodes.pop("n1").close()

    async def start_agent():
        local.start_node("n1", options=running._options)

    async def stop_server():
        loops = {task: inspect.getcoroutinelocals(task.get_coro()).get("work") for task in running.follower._tasks}
        (api,) = (task for task, loop in loops.items() if isinstance(loop, partial) and loop.func is serve)
        api.cancel()
        await asyncio.wait([api])  # closes all connections, as the end of a server's process would
        await local.end_server(server_id)

    async def start_server():
        server = local.start_server(server_id, (1, 2, 3), options={"acl_enabled": "1"})
        server.spawn("server", partial(serve, server, "127.0.0.1", port))

    with attached(tmp_path, running.address, running.cluster.client.token) as process:
        runner = max(local.nodes["n1"].client.runners(), key=lambda runner: runner.alloc.create_index)
        shared = runner.folders.logs.parent
        running.do(stop_agent())
        try:
            wait_for_text(tmp_path / "err", "Output paused")
            (shared / "a").touch()
        finally:
            running.do(start_agent())  # only an agent can clean up the task
        wait_for_text(tmp_path / "out", "b\n")

        running.do(stop_server())
        (shared / "b").touch()
        wait_for_text(runner.folders.logs / "main.stdout.0", "c\n")
        running.do(start_server())
        wait_for_text(tmp_path / "out", "c\n")
        (shared / "c").touch()
        assert process.wait(30) == 0
    assert (tmp_path / "out").read_text() == "a\nb\nc\n"
    errors = (tmp_path / "err").read_text()
    assert errors.count("Output paused") == 1 and "No more output" not in errors


@pytest.mark.slow
def test_a_revoked_member_learns_that_the_job_keeps_running(running, tmp_path):
    operator = running.cluster.client
    token = operator.put("/v1/acl/token", {"Type": "management"}).data
    with attached(tmp_path, running.address, token["SecretID"]) as process:
        operator.delete(f"/v1/acl/token/{token['AccessorID']}")
        assert process.wait(30) == 125
    (job,) = (job for job in operator.jobs() if job["Status"] == "running")
    errors = (tmp_path / "err").read_text()
    assert f"Job {job['ID']} keeps running" in errors and errors.count("No more output") <= 1
