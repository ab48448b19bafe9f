"""Runs whose host loses the writes that were not on its disk yet."""

import os
import tarfile
from contextlib import suppress
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import psutil
import pytest

import orch
from orch.common.interfaces import TaskHandle
from orch.common.platform import processes
from orch.model.errors import NotFound
from orch.node.state.run_state import RunState
from tests.support.steered_run import GANG, PINNED
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def reboot(run, monkeypatch):
    """Restarts the agent of the newest allocation in another boot. `damage` gets the task's working directory."""

    def reboot(damage=lambda directory: None, *, lets_exit=False):
        runner = run.runner()
        directory = runner.folders.root / "main/local/code"
        _, handle = runner.running(runner.tasks[0])
        supervisor = psutil.Process(handle.state["supervisor"])

        def meanwhile():
            if lets_exit:
                run.release("exit")
                wait_until(lambda: list(runner.context.shared.config.data_dir.rglob(f"{runner.alloc.id}*/exit.json")))
            else:
                for process in (supervisor, *supervisor.children(recursive=True)):
                    with suppress(psutil.NoSuchProcess):
                        process.kill()
            damage(directory)
            patch.setattr(processes, "boot_id", lambda: os.urandom(8).hex())

        with monkeypatch.context() as patch:
            run.restart_agent(meanwhile)
            wait_until(lambda: node_has_restarted(runner))

    def node_has_restarted(runner):
        with suppress(AttributeError, AssertionError, NotFound):
            nodes = run.world.parts.nodes
            return nodes[runner.alloc.node_name].client.runner(runner.alloc.id) is not runner

    return reboot


def cut_short(*paths):
    for path in paths:
        modified = path.stat().st_mtime_ns
        os.truncate(path, 0)
        os.utime(path, ns=(modified, modified))


NO_RETRY = {"RestartPolicy": {"Attempts": 0, "Mode": "fail"}, "ReschedulePolicy": {"Attempts": 0, "Unlimited": False}}
RESUMING = """
    if os.path.exists('c/state'):
        sys.exit(print(read('lib.py'), read('c/state'), os.path.exists('pid')))
    write('pid', str(os.getpid())); write('c/state', 'step-1'); wait('never')
"""


@pytest.mark.parametrize("is_gang", [False, True])
def test_a_run_starts_again_from_the_store_without_a_retry(run, reboot, is_gang):
    code = RESUMING.replace("c/state", "c/'+str(rank)+'")
    fields = {**GANG, "group": GANG["group"] | NO_RETRY} if is_gang else {"group": NO_RETRY}
    run.start(code, {"lib.py": b"code"}, **fields)
    wait_until(lambda: list(run.files().values()) == [b"step-1"] * (1 + is_gang))
    reboot(lambda directory: cut_short(directory / "lib.py", directory / "c/0"))
    wait_until(lambda: len(run.allocs()) == 2 * (1 + is_gang))
    run.end()
    assert run.log() == "code step-1 False\n"


def test_a_success_whose_files_were_not_stored_does_not_count(run, reboot):
    code = "write('pid', str(os.getpid())); wait('exit'); write('model', 'weights')"
    run.start(code, outputs=["model"], group=NO_RETRY)
    wait_until(lambda: run.allocs() and run.allocs()[0]["ClientStatus"] == "running")
    wait_until(lambda: (path := run.runner().folders.root / "main/local/code/pid").exists() and path.read_text())
    reboot(lambda directory: cut_short(directory / "model"), lets_exit=True)
    run.end()
    assert (run.files(), len(run.allocs())) == ({"model": b"weights"}, 2)


def test_an_arrays_item_runs_again_without_a_retry(run, reboot, tmp_path):
    script = "until test -e $NOMAD_ALLOC_DIR/go; do touch up; sleep 0.05; done"
    settings = {"name": run.name, "namespace": run.namespace, "cpu": 20, "memory": 200, "retries": 0, "max_parallel": 1}
    (tmp_path / "project").mkdir()
    cluster = orch.Cluster(run.client)
    job = orch.run_command(
        "sh", "-c", script, array="0-1", working_dir=tmp_path / "project", cluster=cluster, **settings
    )
    run.name = job.id
    wait_until(lambda: run.allocs() and run.allocs()[0]["ClientStatus"] == "running")
    wait_until(lambda: list(run.runner().folders.root.glob("*/local/code/up")))
    reboot()
    wait_until(lambda: len(run.allocs()) == 2 and run.allocs()[0]["ClientStatus"] == "running")
    (run.runner().folders.shared / "go").touch()
    run.end()
    assert (job.health()["Items"], len(run.allocs())) == ({"Succeeded": 2, "Failed": 0}, 2)


def test_the_boot_of_an_earlier_releases_task_is_that_of_its_handle():
    known = RunState(handles={"main": TaskHandle(driver="exec", id="main", state={"boot_id": "earlier"})})
    assert (known.boot_id_of("main"), known.boot_id_of("other")) == ("earlier", "")


@pytest.fixture
def source(tmp_path):
    """A server with an archive of the files `kept`, `edited`, `gone` and `torn`."""
    with tarfile.open(tmp_path / "a.tar", "w") as archive:
        for name in ("kept", "edited", "gone", "torn"):
            (tmp_path / name).write_text("original")
            os.utime(tmp_path / name, (1, 1))
            archive.add(tmp_path / name, name)
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path)) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/a.tar"
        server.shutdown()


@pytest.mark.parametrize(
    ("kind", "has_record", "has_source", "torn"),
    [("batch", True, True, "original"), ("service", False, True, "original"), ("system", False, False, "")],
)
def test_a_damaged_artifact_is_fetched_again_and_the_tasks_changes_stay(
    run, reboot, source, kind, has_record, has_source, torn
):
    code = """
        if os.path.exists('pid'):
            print([read('kept'), read('edited'), os.path.exists('gone'), read('torn')])
        else:
            write('edited', 'mine'); os.unlink('gone'); write('pid', str(os.getpid())); print('ready')
        wait('never')
    """
    job = run.job(code, Type=kind, group={"RestartPolicy": {"Attempts": 1, "Delay": 10**8, "Mode": "fail"}}, **PINNED)
    [group] = job["TaskGroups"]
    group["Tasks"][0] |= {"Orch": None, "Artifacts": [{"GetterSource": source, "RelativeDest": "local/code"}]}
    group.pop("ReschedulePolicy", None)
    run.world.submit(job)
    wait_until(lambda: run.allocs() and run.allocs()[0]["ClientStatus"] == "running" and run.log())

    def damage(directory):
        cut_short(directory / "torn")
        if not has_record:
            (directory.parents[2] / ".main.artifacts").unlink()
        if not has_source:
            (run.directory / "a.tar").unlink()

    reboot(damage)
    wait_until(lambda: run.log().count("\n") == 2)
    assert (run.log(), len(run.allocs())) == (f"ready\n{['original', 'mine', False, torn]}\n", 1)


def test_a_service_gets_its_upload_again_and_its_last_whole_checkpoint(run, reboot):
    code = """
        if os.path.exists('pid'):
            print(read('lib.py'), read('c/state'))
        else:
            write('pid', str(os.getpid())); write('c/state', 'step-1')
        wait('never')
    """
    restart = {"RestartPolicy": {"Attempts": 1, "Delay": 10**8, "Mode": "fail"}}
    run.start(code, {"lib.py": b"code"}, Type="service", group=restart)
    wait_until(lambda: run.files() and (run.runner().folders.root / ".main.good-files").exists())
    reboot(lambda directory: cut_short(directory / "lib.py", directory / "c/state"))
    wait_until(run.log)
    assert (run.log(), len(run.allocs())) == ("code step-1\n", 1)
