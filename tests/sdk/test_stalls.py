"""Runs that hang, from the submission to the restart, and the permissions of their stacks."""

import textwrap

import pytest

import orch
from orch.actors.wiring.duties import restart_stalled, start_duties
from orch.cli.main import main
from orch.model.allocs.termination import reason_of
from orch.model.errors import Forbidden, JobFileError, OrchError
from tests.support.cluster import until
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster(running):
    async def prepare():
        for server in running.local.servers.values():
            start_duties(server, [restart_stalled])
        for name in ("n2", "n3"):
            running.local.start_node(name, options=running._options)
        await until(lambda: sum(node.is_ready for node in running.follower.state().nodes()) == 3)

    running.do(prepare())
    return running.cluster


def start(cluster, directory, code, **settings):
    (directory / "train.py").write_text("import os, signal, sys, time\n" + textwrap.dedent(code))
    settings = {"kill_timeout": "200ms", "memory": 200, **settings}
    return orch.run_script(directory / "train.py", working_dir=directory, cluster=cluster, **settings)


def test_a_stopped_rank_is_named_and_the_gang_restarts(running, cluster, tmp_path):
    code = """
        def all_reduce():
            time.sleep(300)
        if os.environ["ORCH_GANG_ATTEMPT"] == "1":
            if os.environ["RANK"] == "1":
                os.kill(os.getpid(), signal.SIGSTOP)
            all_reduce()
    """
    job = start(cluster, tmp_path, code, nodes=3, retries=1, stall_timeout="2s").wait("complete", 90)
    reasons = set(map(reason_of, running.follower.state().allocs_by_job("default", job.id)))
    assert reasons - {"gang"} == {"stalled", "success"}
    report = "".join(f"{line}\n" for line in job.logs(stderr=True))
    assert "for 2s; a process of rank 1 is stopped. The stacks:" in report
    assert ", STOPPED\n    <module> (train.py:7)\n" in report
    assert "ranks 0, 2: main thread, 2 threads\n    <module> (train.py:8)\n    all_reduce (train.py:4)\n" in report
    times = cluster.client.get("/v1/runs/summary", job=job.id).data["Times"]
    assert times["Attempts"] == 2 and times["Lost"] > 4e9


def test_a_single_process_restarts_and_then_fails_even_if_it_exits_with_code_0(cluster, tmp_path):
    code = """
        signal.signal(signal.SIGINT, lambda *_: sys.exit(0))
        print("started")
        while True:
            pass
    """
    job = start(cluster, tmp_path, code, retries=1, stall_timeout="1s")
    with pytest.raises(OrchError, match="Stalled: the program has not written"):
        job.wait("complete", 90)
    assert job.outcome()["Reason"] == "stalled"
    summary = cluster.client.get("/v1/runs/summary", job=job.id).data
    assert summary["Log"]["Stdout"] == ["started"] * 2 and summary["Times"]["Lost"] > 2e9
    assert any("(train.py:" in line for line in summary["Log"]["Stderr"])


@pytest.mark.parametrize(
    ("settings", "says"),
    [({"stall_timeout": "10ms"}, "at least 1s"), ({"stall_timeout": "1m", "array": "0-3"}, "items")],
)
def test_a_timeout_that_cannot_work_is_rejected(cluster, tmp_path, settings, says):
    with pytest.raises(JobFileError, match=says):
        start(cluster, tmp_path, "", **settings)


def test_stacks_need_the_permissions_of_exec(running, cluster, capfd):
    job = cluster.submit(orch.Job("open", orch.Task("main", orch.raw_exec("/bin/sleep", "300")), type="batch"))
    wait_until(lambda: [one for one in job.allocations() if one["ClientStatus"] == "running"])
    path = f"/v1/client/allocation/{job.allocations()[0]['ID']}/stacks"

    def token(*capabilities):
        rules = f'namespace "default" {{ capabilities = {["read-job", "list-jobs", *capabilities]} }}'.replace("'", '"')
        name = f"policy-{len(capabilities)}"
        cluster.client.put(f"/v1/acl/policy/{name}", {"Name": name, "Rules": rules})
        return cluster.client.put("/v1/acl/token", {"Type": "client", "Policies": [name]}).data["SecretID"]

    for secret in ("", token(), token("alloc-exec")):
        with pytest.raises(Forbidden):
            orch.Client(running.address, token=secret).get(path, ws_handshake="true")
    assert main(["job", "stacks", "-address", running.address, "-token", secret, "open"]) == 1
    assert "alloc-node-exec for a task without isolation" in capfd.readouterr().out
    allowed = orch.Client(running.address, token=token("alloc-exec", "alloc-node-exec"))
    assert allowed.get(path).data["Problems"] == ['task "main" has no Python process, and py-spy reads only Python']
    job.stop()
