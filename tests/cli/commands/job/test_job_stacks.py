"""`job stacks` with real processes and the real py-spy."""

import shutil
import sys

import msgspec
import pytest

import orch
from orch.model.runs.stacks import AllocStacks, ThreadStack, named, odd_ones
from orch.sdk.client.sync_client import Client
from tests.cli.commands.responses import respond
from tests.support.cases import cases
from tests.support.secured import shell_task
from tests.support.wait import wait_until

SLEEPER = shell_task("exec sleep 300")
PROGRAM = """
import os, subprocess, sys, time
def wait():
    open(sys.argv[1] + "/" + os.environ["RANK"] + sys.argv[2], "w").close(); time.sleep(300)
def load():
    wait()
if sys.argv[2] == "child":
    load()
if os.environ["RANK"] == "2":
    subprocess.Popen([*sys.orig_argv[:-1], "child"])
wait()
"""


@pytest.fixture
def gang(address, tmp_path):
    config = {"command": sys.executable, "args": ["-Sc", PROGRAM, str(tmp_path), ""]}
    task = {"Name": "main", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 20, "MemoryMB": 64}}
    groups = [{"Name": name, "Count": count, "Tasks": [task]} for name, count in (("chief", 1), ("assistant", 3))]
    client = Client(address)
    client.put("/v1/jobs", {"Job": {"ID": "stuck", "Type": "batch", "Orch": {"Gang": True}, "TaskGroups": groups}})
    wait_until(lambda: len(list(tmp_path.iterdir())) == 5)
    wait_until(
        lambda: sum(one["ClientStatus"] == "running" for one in client.get("/v1/job/stuck/allocations").data) == 4
    )
    yield "stuck"
    client.delete("/v1/job/stuck", purge=True)


@pytest.mark.slow
def test_equal_stacks_are_shown_once(run, address, gang, monkeypatch):
    shown = run("job", "stacks", "-address", address, "-task", "main", gang)
    child, usual, verdict = shown.out.split("\n\n")
    assert child.startswith("rank 2: main thread, host PID") and "    load (<string>:6)\n    wait (<string>:4)" in child
    assert usual == "ranks 0-3: main thread, 4 threads\n    <module> (<string>:11)\n    wait (<string>:4)"
    assert (shown.code, verdict) == (0, "The stacks of rank 2 differ from the others.\n")
    assert 'has no task "other"' in run("job", "stacks", "-address", address, "-task", "other", gang).out
    monkeypatch.setattr(shutil, "which", lambda *_, **__: None)
    missing = run("job", "stacks", "-address", address, gang)
    assert missing.code == 1 and missing.out.startswith("ranks 0-3: py-spy is not installed on the node")


def test_ranks_are_named_in_ranges_and_only_a_minority_is_odd():
    assert named([7, 0, 1, 2, 9, 10], "rank") == "ranks 0-2, 7, 9-10"

    def ranks(*frames):
        threads = (ThreadStack(task="t", pid=1, thread="MainThread", frames=(frame,)) for frame in frames)
        return {rank: AllocStacks(threads=(thread,)) for rank, thread in enumerate(threads)}

    assert odd_ones(ranks(*"aa"), "rank") == odd_ones(ranks(*"ab"), "rank") == ""
    assert odd_ones(ranks(*"aba"), "rank") == "the stacks of rank 1 differ from the others"


def test_a_job_without_a_stack_is_an_error_that_names_each_rank(member):
    member.submit("waiting", Type="batch", NodePool="empty")
    assert "has no running allocation" in member("job stacks waiting", code=1).err
    groups = [{"Name": name, "Count": count, "Tasks": [SLEEPER]} for name, count in (("chief", 1), ("assistant", 2))]
    job = member.submit("gang", Type="batch", Orch={"Gang": True}, TaskGroups=groups)
    wait_until(lambda: [alloc["ClientStatus"] for alloc in job.allocations()] == ["running"] * 3)
    reader = member.colleague("reader", f'namespace "{member.namespace}" {{ policy = "read" }}')
    denied = reader("job stacks gang", code=1).out
    assert denied.startswith("ranks 0-2: ") and "needs alloc-exec" in denied
    assert 'has no task "other"' in member(f"job stacks -token {member.root.token} -task other gang", code=1).out


def listed(*names, status="running"):
    """Allocations whose IDs are their names without brackets, such as `a1`."""
    return [
        {"ID": name[0] + name[2], "Name": f"j.{name}", "TaskGroup": name[0], "ClientStatus": status, "NodeName": "n"}
        for name in names
    ]


@cases(
    "groups, is_gang, allocs, head",
    a_gang=("ba", True, listed("a[1]", "b[1]", "b[0]"), "rank 3: main thread"),
    one_group=("a", False, listed("a[1]", "a[3]", "a[4]") + listed("a[0]", status="failed"), "allocation 1: main"),
    two_groups=(
        "ba",
        False,
        listed("a[1]", "b[1]", "b[0]"),
        "allocation 0: b0 j.b[0]\nallocation 1: b1 j.b[1]\nallocation 2: a1 j.a[1]\n\nallocation 2: main",
    ),
    a_canary_with_the_same_index=(
        "a",
        False,
        listed("a[1]", "a[3]", "a[3]"),
        "allocation 0: a1 j.a[1]\nallocation 1: a3 j.a[3]\nallocation 2: a3 j.a[3]\n\nallocation 0: main",
    ),
)
def test_the_numbers_of(member, monkeypatch, groups, is_gang, allocs, head):
    task_groups = [{"Name": name, "Count": 2, "Tasks": [SLEEPER]} for name in groups]
    member.submit("j", Type="batch", NodePool="empty", Orch={"Gang": is_gang}, TaskGroups=task_groups)
    respond(monkeypatch, "/v1/job/j/allocations", allocs)
    for pattern, frame in ((".*", "train"), ("a1", "load")):
        stacks = AllocStacks(threads=(ThreadStack(task="t", pid=1, thread="MainThread", frames=(frame,)),))
        respond(monkeypatch, f"/v1/client/allocation/{pattern}/stacks", msgspec.to_builtins(stacks))
    shown = member("job stacks j").out
    assert shown.startswith(head) and shown.endswith(" differ from the others.\n")
    respond(monkeypatch, "/v1/client/allocation/a1/stacks", orch.Timeout("no response"))
    assert "cannot read the stacks on node n: no response" in member("job stacks j").out
