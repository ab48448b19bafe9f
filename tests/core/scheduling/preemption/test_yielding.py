"""Runs with `yield_to_endpoints` use a sleeping endpoint's GPUs, and give them back when the endpoint wakes."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import orch
from orch.core.broker.verify import verify_plan
from orch.core.operations import Context, dry_run
from orch.core.scheduling.explanation.trial import attempt_of
from orch.core.scheduling.views.view import ClusterView
from orch.core.state.tenants.quota_admission import QuotaAdmission
from orch.core.state.workloads.gang_holds import all_holds
from orch.model.allocs.alloc import EVICT, RUNNING
from orch.model.allocs.termination import Reason, termination_of
from orch.model.errors import UserError
from orch.model.scheduling.evaluation import Evaluation, Plan
from orch.model.values import HOUR, MINUTE, SECOND
from tests.support.nvml import FakeNvml
from tests.support.projects import write
from tests.support.quota_world import QuotaWorld, gpu_node
from tests.support.serving import PROGRAM, facts, ingresses
from tests.support.threaded_cluster import threaded_cluster
from tests.support.wait import wait_until

SAVE = 20 * SECOND
TIMEOUT = 60


class YieldingWorld(QuotaWorld):
    """Nodes with these numbers of GPUs, of the models `m1`, `m2` and so on. Runs take `SAVE` to stop."""

    def __init__(self, *gpus: int, quota: int = 100, borrow: bool = False) -> None:
        super().__init__(*(gpu_node(number, f"m{number}", count) for number, count in enumerate(gpus, 1)))
        self.limit("team", borrow=borrow, device={"name": "gpu", "count": quota})

    def train(
        self, name: str, gpus: int = 1, *, on: int = 0, count: int = 1, space: str = "team", **options: Any
    ) -> None:
        job = {"Type": "batch", "Priority": 90, "Orch": {"YieldToEndpoints": True, **options}}
        config = {"run_for": "1h", "kill_after": f"{SAVE // SECOND}s"}
        task = {"Driver": "mock_driver", "Config": config, "KillTimeout": SAVE}
        self.submit(space, name, count, Devices=devices(gpus, on), job=job, task=task)

    def declare(self, name: str = "chat", gpus: int = 1, *, on: int = 0, space: str = "team") -> None:
        """Register an endpoint, which sleeps before its first evaluation."""
        resources = {"CPU": 100, "MemoryMB": 100, "Devices": devices(gpus, on)}
        task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "x"}, "Resources": resources}
        self.ask("job.register", Job={**endpoint(name, task), "Namespace": space}, JobID=name, Namespace=space)
        self.scale(0, name, space)

    def scale(self, count: int, name: str = "chat", space: str = "team") -> None:
        self.act("job.scale", Namespace=space, JobID=name, Group="g", Count=count)

    def victims(self) -> list[str]:
        return sorted(alloc.job_id for alloc in self.state.allocs() if alloc.desired_status == EVICT)

    def fresh_view(self) -> ClusterView:
        view = ClusterView()
        view.apply(self.store.view_delta(0))
        return view

    def plan_waking(self, name: str) -> Plan:
        """The plan of a dry run for one replica."""
        self.ask("job.scale", Namespace="team", JobID=name, Group="g", Count=1)
        job = self.state.job("team", name)
        assert job is not None
        bundle = dry_run.prepare_run(self.state, job, Context(now=self.now, ids=self.ids))
        return attempt_of(bundle, self.fresh_view(), now=self.now).plan

    def evaluate(self, evaluation: Evaluation, token: str) -> None:
        """Also asserts that the plan applier accepts each plan."""
        plan = attempt_of(self.queues.bundle(self.state, evaluation, token), self.fresh_view(), now=self.now).plan
        result = verify_plan(self.state, plan)
        assert not result.rejected_nodes
        assert QuotaAdmission().admits(plan.namespace, result, self.state)
        super().evaluate(evaluation, token)


def devices(count: int, node: int) -> list[dict[str, Any]]:
    return [{"Name": f"nvidia/gpu/m{node}" if node else "gpu", "Count": count}]


def endpoint(name: str, task: dict[str, Any]) -> dict[str, Any]:
    group = {"Name": "g", "Networks": [{"Mode": "host"}], "ShutdownDelay": 0, "Tasks": [task]}
    return {"ID": name, "Orch": {"Endpoint": {"MinReplicas": 0, "MaxReplicas": 8}}, "TaskGroups": [group]}


@pytest.mark.parametrize(("gpus", "quota", "space"), [(1, 9, "default"), (1, 1, "team"), (4, 1, "team")])
def test_a_run_yields_and_returns(gpus: int, quota: int, space: str) -> None:
    world = YieldingWorld(gpus, quota=quota)
    world.act("scheduler.configure", Config={"PreemptionConfig": {"BatchSchedulerEnabled": True}}, CAS=None)
    world.declare()
    world.train("run", space=space)
    world.scale(1)
    world.run(2 * MINUTE)
    assert ([one.client_status for one in world.live("chat")], world.victims()) == ([RUNNING], ["run"])
    (ended,) = map(termination_of, world.state.allocs_by_job(space, "run"))
    assert ended is not None and ended.reason is Reason.PREEMPTED
    assert "an endpoint took back the GPUs" in ended.message and "chat" not in ended.message
    world.scale(0)
    world.run(SAVE)
    assert [one.reschedule_tracker for one in world.live("run")] == [None]


def test_only_endpoints_preempt_and_only_runs_with_the_field_yield() -> None:
    world = YieldingWorld(2)
    world.declare(gpus=2)
    world.train("yields")
    world.train("stays", YieldToEndpoints=False)
    for kind in ("service", "batch"):
        world.submit("team", kind, Devices=devices(1, 0), job={"Type": kind, "Priority": 100})
    world.scale(1)
    assert (world.victims(), world.live("chat")) == ([], [])
    with pytest.raises(UserError, match="yield_to_endpoints needs a batch job"):
        world.submit("team", "web", job={"Orch": {"YieldToEndpoints": True}})


def test_free_capacity_goes_first_and_then_the_smallest_run() -> None:
    world = YieldingWorld(2, 2, 2)
    world.declare()
    world.train("small", on=1)
    world.train("gang", 2, count=2, Gang=True)
    for count, victims in enumerate(([], ["small"], ["gang", "gang", "small"]), 1):
        world.scale(count)
        assert (len(world.live("chat")), world.victims()) == (count, victims)


def test_the_node_with_the_fewest_victims_is_cleared() -> None:
    world = YieldingWorld(2, 2)
    world.declare(gpus=2)
    world.train("alone", on=1)
    world.train("pair", on=2, count=2)
    world.scale(1)
    assert world.victims() == ["alone"]


@pytest.mark.parametrize("at_once", [False, True])
@pytest.mark.parametrize(("gpus", "quota"), [(4, 9), (8, 4)])
def test_two_replicas_share_the_room_of_one_victim(gpus: int, quota: int, at_once: bool) -> None:
    world = YieldingWorld(gpus, quota=quota)
    world.declare()
    world.train("old", 2)
    world.train("new", 2)
    if not at_once:
        world.scale(1)
    world.scale(2)
    world.run(SAVE)
    assert (len(world.live("chat")), world.victims()) == (2, ["new"])


@pytest.mark.parametrize("is_purged", [False, True])
def test_a_replica_starts_when_a_run_on_another_node_has_released_the_quota(is_purged: bool) -> None:
    world = YieldingWorld(1, 1, quota=1)
    world.declare(on=2)
    world.train("run", on=1)
    world.scale(1)
    assert world.victims() == ["run"]
    if is_purged:
        world.ask("job.deregister", Namespace="team", JobID="run", Purge=True)
    assert [one.awaits_quota for one in world.live("chat")] == [True]
    world.run(SAVE)
    assert ([one.client_status for one in world.live("chat")], world.live("run")) == ([RUNNING], [])


def test_a_run_keeps_the_quota_until_the_replica_has_a_node() -> None:
    world = YieldingWorld(1, 1, quota=1)
    world.declare(on=2)
    world.train("run", on=1)
    world.train("other", space="default", YieldToEndpoints=False)
    world.scale(1)
    assert world.victims() == []
    world.stop("default", "other")
    world.run(SAVE)
    assert world.victims() == ["run"]


def test_concurrent_plans_cannot_both_use_the_quota_of_one_victim() -> None:
    world, admission = YieldingWorld(1, 1, 1, quota=1), QuotaAdmission()
    world.declare("first", on=2)
    world.declare("second", on=3)
    world.train("run", on=1)
    first, second = world.plan_waking("first"), world.plan_waking("second")
    assert first.annotations is not None and [one.job_id for one in first.annotations.preempted_allocs] == ["run"]
    accepted = verify_plan(world.state, first)
    assert admission.admits("team", accepted, world.state)
    admission.expect(1, accepted, world.state)
    assert not admission.admits("team", verify_plan(world.state, second, ahead=[accepted]), world.state)


def test_a_team_that_borrows_exchanges_one_run_for_one_replica() -> None:
    world = YieldingWorld(5, quota=1, borrow=True)
    world.declare()
    world.train("own", count=3)
    world.train("other", space="default")
    world.scale(2)
    assert (len(world.live("chat")), world.victims()) == (2, ["own"])
    world.scale(5)
    world.run(2 * SAVE)
    assert (len(world.live("chat")), world.victims()) == (4, ["own"] * 3)


@pytest.mark.parametrize("own_runs", [[], ["run"]])
def test_an_endpoint_reclaims_what_another_team_has_borrowed(own_runs: list[str]) -> None:
    world = YieldingWorld(1, 2, quota=1)
    world.limit("guest", borrow=True, device={"name": "gpu", "count": 1})
    world.declare(on=2)
    world.train("borrower", on=2, count=2, space="guest", YieldToEndpoints=False)
    for name in own_runs:
        world.train(name)
    world.scale(1)
    world.run(2 * SAVE)
    assert (len(world.live("chat")), world.victims()) == (1, ["borrower", *own_runs])


@pytest.mark.parametrize(("gpus", "quota"), [(1, 9), (2, 1)])
def test_a_run_yields_after_its_min_run_duration(gpus: int, quota: int) -> None:
    world = YieldingWorld(gpus, quota=quota)
    namespace = {"Name": "team", "Quota": "team", "Policy": {"MaxMinRunDuration": HOUR}}
    world.act("namespace.upsert", Namespace=namespace, SetsPolicy=True)
    world.declare()
    world.train("run", MinRunDuration=MINUTE)
    world.scale(1)
    world.run(50 * SECOND)
    assert world.victims() == []
    world.run(5 * SECOND)
    assert world.victims() == ["run"]


def test_a_reservation_does_not_delay_a_replica() -> None:
    world = YieldingWorld(2)
    world.declare()
    world.train("run")
    world.train("large", 2, YieldToEndpoints=False)
    assert world.queues.waiting.has_reservations
    world.scale(2)
    assert (len(world.live("chat")), world.victims()) == (2, ["run"])


@pytest.mark.parametrize("yields", [False, True])
def test_the_hold_of_a_gang_that_yields_does_not_delay_a_replica(yields: bool) -> None:
    world = YieldingWorld(1, 1, quota=2)
    world.declare()
    world.train("gang", count=2, Gang=True, YieldToEndpoints=yields)
    world.silent.add(world.live("gang")[0].node_id)
    world.run(2 * MINUTE)
    assert all_holds(world.state)
    world.scale(1)
    assert len(world.live("chat")) == yields


TRAINING = """
    import json, pathlib, signal, sys
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    saved = pathlib.Path("saved/state")
    first, weight = json.loads(saved.read_text()) if saved.exists() else (0, 1)
    for step in range(first, 100):
        weight = (weight * 31 + step) % 1_000_003
        if step in PAUSES:
            print("training", flush=True)
            signal.sigwait([signal.SIGTERM])
            saved.write_text(json.dumps([step + 1, weight]))
            sys.exit(1)
    print(weight)
"""


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[orch.Cluster]:
    """One node with two GPUs, of which the quota allows one GPU."""
    FakeNvml(tmp_path / "nvml", 2).load(monkeypatch)
    options = {"cpu_total_compute": "20000", "network_interface": "lo"}
    with threaded_cluster(tmp_path / "cluster", options=options) as running, ingresses(running):
        client = orch.Client(running.address)
        client.put("/v1/quota", {"Name": "q", "Limits": [{"RegionLimit": {"Devices": devices(1, 0)}}]})
        client.put("/v1/namespace", {"Name": "default", "Quota": "q"})
        yield orch.Cluster(client)


@pytest.mark.slow
@pytest.mark.parametrize("pauses", [(40,), pytest.param((0, 40, 41, 99), marks=pytest.mark.extended)])
def test_a_run_that_has_yielded_ends_with_the_result_of_an_undisturbed_run(
    cluster: orch.Cluster, tmp_path: Path, pauses: tuple[int, ...]
) -> None:
    project = tmp_path / "project"
    settings = {"cluster": cluster, "working_dir": project, "cpu": 100, "memory": 200, "gpus": 1}

    def train(*steps: int) -> Any:
        write(project, {"main.py": TRAINING.replace("PAUSES", str(steps))})
        saving = {"checkpoint": "saved", "kill_signal": "SIGTERM", "yield_to_endpoints": True}
        return orch.run_script(project / "main.py", retries=0, **saving, **settings)

    (undisturbed,) = train().wait("complete", TIMEOUT).logs()
    shutil.copy(PROGRAM, project / "app.py")
    chat = orch.serve(project / "app.py", name="chat", replicas="0..1", idle_timeout="2s", network="host", **settings)
    wait_until(lambda: chat.status()["State"] == "sleeping", timeout=TIMEOUT, interval=0.1)
    run = train(*pauses)
    lines = run.logs(follow=True)
    for _ in pauses:
        assert next(lines) == "training"
        attempt = run.allocations()[0]["ID"]
        assert facts(chat.url)["env"]["NVIDIA_VISIBLE_DEVICES"].startswith("GPU-")
        (preempted,) = (one for one in run.allocations() if one["ID"] == attempt)
        assert preempted["ClientStatus"] != RUNNING
        assert "an endpoint took back the GPUs" in preempted["DesiredDescription"]
    assert list(run.wait("complete", TIMEOUT).logs()) == [*["training"] * len(pauses), undisturbed]
