"""orch and a Ray driver share one real Ray cluster. The scenarios run in order, on one cluster."""

from __future__ import annotations

import random
import sys
import time
from collections.abc import Iterator

import psutil
import pytest

from tests.support.ray_cluster import worker_of
from tests.support.shared_host import SharedHost, eventually, shared_host

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster() -> Iterator[SharedHost]:
    with shared_host(gpus=3) as host:
        host.ray.start("a")
        host.up()
        yield host


@pytest.fixture
def host(cluster: SharedHost) -> Iterator[SharedHost]:
    yield cluster
    for job in cluster.api.jobs():
        cluster.api.stop_job(job["ID"], purge=True)
    cluster.user("ask_for_everything", True)  # once many groups were removed, only waiting work frees unused groups
    eventually(lambda: cluster.user("demanded") == ["CPU", "GPU", "memory"], "the demand")
    cluster.wait_for_groups()
    cluster.user("ask_for_everything", False)
    assert cluster.double_bookings() == []


def test_orch_and_ray_never_hold_the_same_gpu(host: SharedHost) -> None:
    rays = host.actor("first", 1)
    host.submit("train", 2)
    assert sorted(rays + host.running("train")) == ["GPU-0", "GPU-1", "GPU-2"]
    host.wait_for_groups("CPU", "GPU", "GPU")
    eventually(lambda: host.user("listed_groups") == host.user("groups"), "the listing to show the groups")
    host.submit("next", 1)
    reason = 'devices: 3 of 3 GPUs held by job "train", Ray; waiting for Ray to release 1 GPU'
    eventually(lambda: reason in host.blocked_on("next"), "the blocked job's reason")
    [node] = host.api.get("/v1/nodes").data
    [holder] = host.api.get("/v1/ui/ray/holders", node_id=node["ID"]).data
    assert ([holder["DeviceID"]], holder["Kind"], holder["Name"]) == (rays, "actor", "Holder")
    assert holder["JobID"] and 0 < holder["Since"] < time.time_ns() and psutil.pid_exists(holder["Pid"])
    report = host.api.get("/v1/ui/ray").data["Report"]
    assert (report["AliveNodes"], report["DeadNodes"], report["Dashboard"]) == (1, 0, "")
    host.user("stop", "first")
    assert host.running("next") == rays
    host.user("start", "second", 2)
    host.api.stop_job("train")
    assert rays[0] not in eventually(lambda: host.user("gpus", "second"), "the actor to start")
    host.user("stop", "second")


def test_the_ledger_causes_no_warning(host: SharedHost) -> None:
    logs = "".join(path.read_text() for path in host.directory.glob("session_latest/logs/worker*.err"))
    assert logs and "blocking ray.get" not in logs


def test_a_job_with_all_gpus_has_one_group_which_a_smaller_job_does_not_inherit(host: SharedHost) -> None:
    def start_on_one_group() -> str:
        """The agent reserves single cards until it has observed that the last test's Ray actor is gone."""
        name = f"whole-{len(host.api.jobs())}"
        host.submit(name, 3)
        host.running(name)
        if host.user("groups").count("GPU") == 1:
            return name
        host.api.stop_job(name)
        host.wait_for_groups()
        return ""

    whole = eventually(start_on_one_group, "a job with one group")
    host.user("start", "after", 2)
    host.submit("part", 1)
    assert host.user("scaling", "") == "fixed"
    assert host.user("gpus", "after") is None
    host.api.stop_job(whole)
    rays = eventually(lambda: host.user("gpus", "after"), "the actor to start")
    assert sorted(rays + host.running("part")) == ["GPU-0", "GPU-1", "GPU-2"]
    host.user("stop", "after")


def test_a_job_waits_for_cpus_that_ray_holds_and_keeps_its_attempts(host: SharedHost) -> None:
    host.actor("busy", 0, 2)
    cores = host.api.get(f"/v1/node/{host.api.nodes()[0]['ID']}").data["NodeResources"]["Cpu"]["TotalCpuCores"]
    host.submit("small")
    if cores <= 2:  # a larger host has cores that Ray does not advertise
        eventually(lambda: "cpu (partly held by Ray)" in host.blocked_on("small"), "the blocked job's reason")
        assert host.allocs("small", "running") == []
    host.user("stop", "busy")
    host.running("small")


def test_a_task_can_be_a_ray_driver(host: SharedHost) -> None:
    program = "import ray; ray.init(); assert ray.get(ray.remote(num_gpus=1)(lambda: 7).remote()) == 7"
    host.submit("driver", script=f"{sys.executable} -c '{program}'", RayDriver=True)
    host.submit("plain", script='test -z "$RAY_ADDRESS$RAY_AUTH_TOKEN"')
    for name in ("driver", "plain"):
        eventually(lambda name=name: host.allocs(name, "complete") or host.allocs(name, "failed"), name)  # type: ignore[misc]
        assert host.allocs(name, "complete"), host.events(name)


@pytest.mark.extended
def test_reservations_survive_orch_down_and_are_reacquired_after_the_loss_of_ray(host: SharedHost) -> None:
    host.submit("one", 1)
    assert host.running("one") == ["GPU-0"]
    host.submit("two", 1)
    assert host.running("two") == ["GPU-1"]
    host.orch("down")
    assert host.user("groups").count("GPU") == 2
    assert host.actor("beside", 1) == ["GPU-2"]
    host.kill_ray()
    host.ray.start("a")
    assert host.actor("early", 1) == ["GPU-0"]
    host.up()
    eventually(lambda: "Conflict: a Ray task or actor also uses GPU-0" in host.events("one"), "the conflict")
    assert (host.running("one"), host.user("gpus", "early"), host.events("two").count("Conflict")) == (
        ["GPU-0"], ["GPU-0"], 0,
    )  # fmt: skip
    (host.locks / "shared-by-actor-GPU-0").unlink()
    host.user("stop", "early")
    eventually(lambda: host.user("groups").count("GPU") == 2 and host.user("available", "GPU") == 1, "the retake")


@pytest.mark.extended
def test_tasks_start_and_stop_while_rays_head_hangs(host: SharedHost) -> None:
    host.submit("old", 1)
    host.running("old")
    agent = worker_of(host.ray, "node-a")
    [gcs] = [process for process in host.ray.processes() if process.name() == "gcs_server"]
    gcs.suspend()
    beyond_rpc_timeout = time.monotonic() + 70
    try:
        host.submit("gpu", 2)
        host.submit("web")
        host.running("web")
        host.api.stop_job("old")
        eventually(lambda: host.allocs("old", "complete"), "the old task to stop")
        eventually(lambda: time.monotonic() > beyond_rpc_timeout, "Ray's calls to time out")
        assert (len(host.allocs("gpu", "pending")), len(host.allocs("web", "running"))) == (1, 1)
        assert psutil.pid_exists(agent)
    finally:
        gcs.resume()
    host.running("gpu")


def churn(host: SharedHost, seed: int, steps: int, kill_every: int) -> None:
    """Start and stop Ray actors and orch tasks at random. `double_bookings` records any shared GPU."""
    rng = random.Random(seed)
    actors: list[str] = []
    jobs: list[str] = []
    started = {"actor": 0, "job": 0}
    for step in range(steps):
        kind = rng.choice(("actor", "job"))
        names = actors if kind == "actor" else jobs
        if len(names) < rng.randint(1, 3):
            names.append(name := f"{kind}-{step}")
            gpus = rng.choice((1, 1, 2, 3))
            if kind == "actor":
                host.user("start", name, gpus)
            else:
                eventually(lambda: host.submit(name, gpus) or True, "the server")  # type: ignore[func-returns-value]  # noqa: B023
        elif kind == "actor":
            started[kind] += host.user("gpus", actors[0]) is not None
            host.user("stop", actors.pop(0))
        else:
            started[kind] += eventually(lambda: [bool(host.allocs(jobs[0], "running"))], "the server")[0]
            eventually(lambda: host.api.stop_job(jobs[0]), "the server")
            jobs.pop(0)
        if rng.random() < 0.3:  # otherwise the next step races with this step

            def is_one_running() -> bool:
                return bool(
                    not (actors or jobs)
                    or (actors and host.user("gpus", actors[-1]) is not None)
                    or any(host.allocs(job, "running") for job in jobs)
                    or any(host.user("gpus", actor) is not None for actor in actors)
                )

            try:
                eventually(is_one_running, f"progress at step {step}")
            except AssertionError:
                print(actors, {job: (host.events(job), host.blocked_on(job)) for job in jobs}, host.user("groups"))
                raise
        if step % kill_every == kill_every - 1:
            victim = ("node-a", "server-1")[step // kill_every % 2]
            psutil.Process(eventually(lambda: worker_of(host.ray, victim), victim)).kill()  # noqa: B023
    for actor in actors:
        host.user("stop", actor)
    eventually(host.api.nodes, "the server")
    print(f"running when stopped: {started}")
    assert steps < 100 or min(started.values()) > steps // 100


@pytest.mark.extended
def test_random_starts_stops_and_kills(host: SharedHost) -> None:
    churn(host, seed=1, steps=20, kill_every=8)


@pytest.mark.extended
def test_a_thousand_random_starts_stops_and_kills(host: SharedHost) -> None:
    churn(host, seed=2, steps=1000, kill_every=100)
