"""A script that starts through the stub runs as a fork of the server, or else as it would without the stub."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from orch.cluster.dev_ray import forked_workers, ray_daemons
from orch.cluster.dev_ray.forked_workers import ACTOR_MODULES, ForkServer, fork_server
from orch.common.rpc.ray_internals import WORKER_COMMAND_FLAG, with_worker_stub

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")
SCRIPT = """
import json, os, resource, signal, sys
print(json.dumps({
    "is_fork": "colorsys" in sys.modules,
    "words": sys.argv[1:],
    "input": sys.stdin.read(),
    "variables": dict(os.environ),
    "directory": os.getcwd(),
    "leads_group": os.getpgrp() == os.getpid(),
    "files": resource.getrlimit(resource.RLIMIT_NOFILE),
    "reaps": signal.getsignal(signal.SIGCHLD) == signal.SIG_DFL,
}))
"""


@pytest.fixture
def directory(tmp_path_factory):
    """Short, for the path of a socket."""
    made = tmp_path_factory.mktemp("fork")
    (made / "script.py").write_text(SCRIPT)
    return made


def run(directory, *arguments, **options):
    command = ["/bin/sh", "-c", 'ulimit -n 99; exec "$@"', "sh", sys.executable, *arguments, "script.py", "a word"]
    variables = {"OWN": "1", "LC_ALL": "C.UTF-8"}
    output = subprocess.check_output(command, cwd=directory, env=variables, input=b"text", timeout=60, **options)
    return json.loads(output)


@pytest.mark.parametrize("process_group", [None, 0])
def test_a_fork_has_the_modules_of_the_server_and_all_else_of_the_stub(directory, process_group):
    with fork_server(directory, ["colorsys"]) as server:
        forked = run(directory, *server.stub_arguments, process_group=process_group)
    assert forked == run(directory, process_group=process_group) | {"is_fork": True}


def test_the_stub_runs_the_script_itself_after_the_start_and_with_options(directory):
    usual = run(directory)
    with fork_server(directory, ["colorsys"]) as server:
        assert run(directory, *server.stub_arguments, "-s") == usual
        server.stop_forking()
        assert run(directory, *server.stub_arguments) == usual


@pytest.mark.parametrize("module", ["raise ImportError", "import threading; threading.Timer(600, int).start()"])
def test_the_stub_runs_the_script_itself_if_the_server_cannot_fork(directory, monkeypatch, module):
    (directory / "unfit.py").write_text(module)
    monkeypatch.setenv("PYTHONPATH", str(directory))
    with fork_server(directory, ["colorsys", "unfit"]) as server:
        assert run(directory, *server.stub_arguments) == run(directory)


def test_a_worker_with_a_runtime_environment_starts_through_its_setup_script(directory):
    with fork_server(directory, ["colorsys"]) as server:
        seen = run(directory, "-Xsetup=script.py", *server.stub_arguments)
    assert (seen["is_fork"], seen["words"]) == (False, ["script.py", "a word"])


def test_there_is_no_server_without_a_socket_or_outside_linux(directory, monkeypatch):
    with fork_server(directory / "missing") as server:
        assert server is None
    monkeypatch.setattr(forked_workers, "LINUX", False)
    with fork_server(directory) as server:
        assert server is None


def test_only_the_usual_command_of_ray_gets_the_stub():
    import ray

    setup = f"{ray.__path__[0]}/_private/workers/setup_worker.py"
    usual, other = (f"{WORKER_COMMAND_FLAG}{sys.executable} {script} worker.py" for script in (setup, "other.py"))
    assert with_worker_stub(usual, ["stub.py"]) == usual.replace(setup, f"-Xsetup={setup} stub.py")
    assert with_worker_stub(other, ["stub.py"]) == other


def test_forks_draw_different_jitter(directory):
    (directory / "script.py").write_text("from orch.common.platform.jitter import JITTER; print(JITTER.random())")
    with fork_server(directory, ["orch.common.platform.jitter"]) as server:
        assert run(directory, *server.stub_arguments) != run(directory, *server.stub_arguments)


@pytest.mark.slow
def test_the_modules_of_the_actors_draw_no_secret_that_all_forks_would_share():
    program = f"""
import importlib, os, sys
plain = os.urandom
def urandom(size):
    frame = sys._getframe(1)
    while not frame.f_code.co_name == "<module>":
        frame = frame.f_back
    if frame.f_globals["__name__"].startswith("orch."):
        print(frame.f_globals["__name__"])
    return plain(size)
os.urandom = urandom
for name in {ACTOR_MODULES}:
    importlib.import_module(name)
print("threads:", len(os.listdir("/proc/self/task")))
"""
    variables = {**os.environ, "OPENBLAS_NUM_THREADS": "1"}
    assert subprocess.check_output([sys.executable, "-c", program], env=variables, text=True) == "threads: 1\n"


def test_the_server_exits_when_its_parent_is_gone(directory):
    with forked_workers._start(directory / "fork", []) as process:
        try:
            process.stdin.close()
            assert process.wait(60) == 0
        finally:
            process.kill()


@pytest.mark.parametrize("has_server", [True, False])
def test_the_raylet_starts_its_workers_through_the_fork_server(directory, monkeypatch, has_server):
    import ray

    started, forks = [], ForkServer(directory / "fork") if has_server else None
    services = SimpleNamespace(start_ray_process=started.extend)
    monkeypatch.setattr(ray_daemons, "find", lambda _: services)
    worker = f"{WORKER_COMMAND_FLAG}{sys.executable} {ray.__path__[0]}/_private/workers/setup_worker.py worker.py"
    ray_daemons._start_raylet(ExitStack(), forks, lambda _: services.start_ray_process(["raylet", worker]), None)
    assert (started[0], str(directory / "fork") in started[1]) == ("raylet", has_server)
