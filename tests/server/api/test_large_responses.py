"""Large jobs are converted off the event loop, a slow plan delays no other namespace, and stalls are named."""

from __future__ import annotations

import asyncio
import copy
import gc
import json
import threading
from pathlib import Path
from random import Random
from typing import Any

import msgspec
import pytest

from orch.common import stalls
from orch.core.operations import versions, weight
from orch.model.jobs.job import Job, TaskGroup
from orch.server.api.encoding import large
from orch.server.api.routes import job_checks
from tests.support.asking import ask
from tests.support.cluster import local_cluster, until
from tests.support.secured import job_of, secured, shell_task
from tests.support.wait import TIMEOUT


def any_json(rng: Random, depth: int) -> Any:
    if not depth or rng.random() < 0.2:
        return rng.choice((None, True, 1, -2.5, "", 'a\n"[é', [], {}))
    items = [any_json(rng, depth - 1) for _ in range(rng.randrange(8))]
    return items if rng.random() < 0.5 else {f'k"{at}': item for at, item in enumerate(items)}


def test_pieces_join_to_what_one_call_gives(monkeypatch: pytest.MonkeyPatch) -> None:
    for module, name in ((weight, "LARGE_VALUES"), (large, "RUN"), (large, "PIECE_BYTES")):
        monkeypatch.setattr(module, name, 3)
    for seed in range(200):
        value = any_json(Random(seed), 4)
        text = msgspec.json.encode(value)
        assert bytes(large.Deferred(lambda value=value: copy.deepcopy(value)).encode()) == text
        assert b"".join(large.indented(text)) == msgspec.json.format(text, indent=4)


async def test_no_read_converts_a_large_job_on_the_loop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    env = {f"k{at}": "v" * 8 for at in range(weight.LARGE_VALUES)}
    threads, to_json = set[threading.Thread](), TaskGroup.to_json
    async with secured(tmp_path, nodes=1) as api, asyncio.timeout(TIMEOUT):
        task = shell_task("true", Config={"command": "/bin/true"})
        groups = [{"Name": "g", "Tasks": [task]}, {"Name": "idle", "Count": 0, "Tasks": [{**task, "Env": env}]}]
        await api.ok("PUT", "/v1/jobs", {"Job": {"ID": "big", "Type": "batch", "TaskGroups": groups}})
        alloc = await api.alloc("big", "complete")
        monkeypatch.setattr(TaskGroup, "to_json", lambda it: threads.add(threading.current_thread()) or to_json(it))
        for path, job_in in {
            "/v1/job/big": lambda body: body,
            "/v1/job/big/versions": lambda body: body["Versions"][0],
            f"/v1/allocation/{alloc.id}": lambda body: body["Job"],
            f"/v1/node/{alloc.node_id}/allocations": lambda body: body[0]["Job"],
        }.items():
            assert job_in(await api.ok("GET", path))["TaskGroups"][1]["Tasks"][0]["Env"] == env
            pretty = (await api.raw("GET", f"{path}?pretty"))[1]
            assert pretty == msgspec.json.format(pretty, indent=4) + "\n"
            assert job_in(json.loads(pretty))["ID"] == "big"
        async with api.session.get("/v1/event/stream?topic=Job&index=1", headers={"X-Nomad-Token": api.root}) as stream:
            text = b""
            while text.count(b"\n") < 3:  # a heartbeat, the registration and a change of status
                text += await stream.content.readany()
        for line in text.split(b"\n")[1:3]:
            assert json.loads(line)["Events"][0]["Payload"]["Job"]["TaskGroups"][1]["Tasks"][0]["Env"] == env
    assert threads and threading.current_thread() not in threads


async def test_no_write_converts_a_large_job_on_the_loop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    env = {f"k{at}": "v" * 8 for at in range(weight.LARGE_VALUES)}
    threads = set[threading.Thread]()

    def watch(owner: Any, name: str) -> None:
        work = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *given: threads.add(threading.current_thread()) or work(*given))

    async with secured(tmp_path) as api:
        await api.cluster.schedulers.pop("scheduler-1").close()  # in production a process of its own
        for owner, name in (
            (TaskGroup, "trusted"),
            (TaskGroup, "to_short_json"),
            (versions, "prepare_job"),
            (Job, "asks_same"),
        ):
            watch(owner, name)
        for version in "01":
            document = job_of("big", shell_task("true", Env=env), Type="batch", Meta={"v": version})
            await api.ok("PUT", "/v1/jobs", {"Job": document})
        await api.ok("PUT", "/v1/job/big/revert", {"JobID": "big", "JobVersion": 0})
        await api.ok("PUT", "/v1/job/big/scale", {"Count": 2, "Target": {"Group": "g"}})
        job = api.state.job("default", "big")
        assert job is not None and (job.version, job.meta["v"], job.task_groups[0].count) == (3, "0", 2)
        assert threads and threading.current_thread() not in threads
        assert not gc.is_tracked(job.task_groups[0])


async def test_a_slow_plan_delays_no_other_namespace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    has_begun, may_end, run = threading.Event(), threading.Event(), job_checks.run

    def slow_for_team(bundle: Any, *arguments: Any, **named: Any) -> Any:
        if bundle.eval.namespace == "team":
            has_begun.set()
            may_end.wait(TIMEOUT)
        return run(bundle, *arguments, **named)

    monkeypatch.setattr(job_checks, "run", slow_for_team)
    body = {"Job": job_of("web", shell_task("true"))}
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/namespace/team", {"Name": "team"})
        tokens = [await api.secret("team", 'namespace "team" { policy = "write" }') for _ in range(5)]
        slow = asyncio.gather(*(api.ok("PUT", "/v1/job/web/plan?namespace=team", body, token) for token in tokens))
        try:
            await until(has_begun.is_set)
            assert (await api.ok("PUT", "/v1/job/web/plan", body))["FailedTGAllocs"]
            assert not slow.done()
        finally:
            may_end.set()
        assert len(await slow) == 5


async def test_the_leaders_log_names_a_forwarded_write_that_holds_the_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        follower = next(one for one in cluster.servers.values() if one is not cluster.server)
        monkeypatch.setattr(stalls, "STALL_SECONDS", -1.0)
        names = {"JobID": "web", "Namespace": "default", "Submitter": "ACCESSOR"}
        await ask(follower, "job.register", {"Job": job_of("web", shell_task("true")), **names})
    assert 'request job.register of job "web" in namespace "default" of the token ACCESSOR held' in caplog.text
    assert '(JobRegister) for Job "web" in namespace "default" held the event loop' in caplog.text


async def test_a_scale_decodes_only_the_group_that_it_changes(tmp_path: Path) -> None:
    env = {f"k{at}": "v" * 8 for at in range(weight.LARGE_VALUES)}
    document = job_of("big", shell_task("true", Env=env), Type="batch")
    document["TaskGroups"].append({"Name": "small", "Tasks": [shell_task("true")]})
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/jobs", {"Job": document})
        await api.ok("PUT", "/v1/job/big/scale", {"Count": 2, "Target": {"Group": "small"}})
        new, old = (one.task_groups for one in api.state.job_versions("default", "big"))
        assert new[0] is old[0] and (old[1].count, new[1].count) == (1, 2)
