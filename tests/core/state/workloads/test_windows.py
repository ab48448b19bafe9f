"""An evaluation of a large batch job needs only a window of its slots."""

from __future__ import annotations

import sys
from collections import Counter
from functools import partial
from random import Random

import pytest
from msgspec.structs import replace

from orch.core.broker.loads import NodeLoads
from orch.core.broker.queues import LeaderQueues
from orch.core.broker.verify import verify_plan
from orch.core.scheduling import one_thread
from orch.core.scheduling.generic import attempt_generic
from orch.core.state.workloads.bundles import eval_bundle
from orch.core.state.workloads.windows import slot_windows
from orch.core.watchers import nodes
from orch.model.allocs.alloc import COMPLETE, FAILED, DesiredTransition
from orch.model.command import CSIVolumeClaim, CSIVolumeRegister, HostVolumeRegister, JobRegister
from orch.model.nodes.node import DeviceGroup, DeviceInstance
from orch.model.values import HOUR, SECOND
from orch.model.volumes.volume import (
    ClientHostVolume,
    CSIClaim,
    CSIInfo,
    CSINodeInfo,
    CSIVolume,
    HostVolume,
    VolumeCapability,
)
from tests.support.broker_cluster import Cluster, make_alloc, make_eval, make_job, make_node
from tests.support.checker.actions import actions
from tests.support.checker.scopes import JOB, WAITS, Scope
from tests.support.checker.world import CheckedCluster

STICKY = {"Volumes": {"v": {"Type": "host", "Source": "data", "Sticky": True}}}


def csi(access_mode):
    request = {"Type": "csi", "Source": "disk", "AccessMode": access_mode, "AttachmentMode": "file-system"}
    return {"Volumes": {"v": request}}


def attempts(number):
    policy = {"Attempts": number, "Interval": HOUR, "Delay": 20 * SECOND, "DelayFunction": "constant"}
    return {"ReschedulePolicy": {**policy, "Unlimited": False}}


@pytest.fixture(autouse=True)
def small_thresholds(monkeypatch):
    monkeypatch.setattr("orch.core.state.workloads.windows.MIN_COUNT", 4)
    monkeypatch.setattr("orch.core.state.workloads.node_allocs.MIN_FOLLOWED", 3)
    monkeypatch.setattr("orch.core.scheduling.views.job_allocs.MIN_COUNTED", 3)
    monkeypatch.setattr("orch.core.scheduling.windows.FIRST_SLOTS", 2)


class EquippedCluster(CheckedCluster):
    """Each of the three nodes has two GPUs, a dynamic host volume and a CSI plugin."""

    def __init__(self, resources, group, **scope):
        super().__init__(Scope(kind="batch", nodes=3, **scope))
        self.resources = resources
        self.group = group
        for is_purge in (False, True):  # a purged allocation that still runs would hold back its namesake
            self.ask("job.deregister", JobID=JOB, Purge=is_purge)
            self.settle()
        for node in tuple(self.state.nodes()):
            self._equip(node)
        self.write(
            [CSIVolumeRegister(volumes=(CSIVolume(namespace="default", id="disk", plugin_id="p", schedulable=True),))]
        )

    def _check_write(self, events):
        pass

    def _equip(self, node):
        cards = tuple(DeviceInstance(id=f"{node.name}-{number}", healthy=True) for number in range(2))
        gpus = DeviceGroup(vendor="nvidia", type="gpu", name="a100", instances=cards)
        node = replace(
            node,
            node_resources=replace(node.node_resources, devices=(gpus,)),
            host_volumes={"data": ClientHostVolume(name="data", id=node.name)},
            csi_node_plugins={"p": CSIInfo(plugin_id="p", healthy=True, node_info=CSINodeInfo(max_volumes=9))},
        )
        self.write(nodes.register(self.state, node, now=self.now, ids=self.ids))
        offered = (VolumeCapability(access_mode="single-node-writer", attachment_mode="file-system"),)
        volume = HostVolume(
            namespace="default", id=node.name, name="data", node_id=node.id, requested_capabilities=offered
        )
        self.write([HostVolumeRegister(volume=volume)])

    def submit(self, count, *, release="good", **fields):
        job = self.scope.job(release, count)
        for group in job["TaskGroups"]:
            group["Tasks"][0]["Resources"] = {"MemoryMB": 10, **self.resources}
            group.update(self.group, EphemeralDisk={"SizeMB": 110})
        self.ask("job.register", Job={**job, **fields})
        self.settle()


@pytest.fixture
def omitted(monkeypatch):
    """Compares each windowed bundle's attempt with that of the whole job. Has the allocations that each left out."""
    counts = []
    bundle_of = LeaderQueues.bundle
    schedule = CheckedCluster._schedule

    def outcome(world, bundle):
        attempt = attempt_generic(bundle, world.view, now=world.now, seed="seed")
        placed = [without_time(alloc) for allocs in attempt.plan.node_allocation.values() for alloc in allocs]
        failed = {name: replace(metric, allocation_time=0) for name, metric in attempt.failed.items()}
        return placed, replace(attempt.plan, node_allocation={}), attempt.queued, failed, attempt.followups

    def without_time(alloc):
        return replace(alloc, metrics=alloc.metrics and replace(alloc.metrics.unpacked(), allocation_time=0))

    def compared(world, evaluation, token):
        world.view.apply(world.store.view_delta(world.view.index))
        places = Counter((one.namespace, one.task_group, one.node_id) for one in world.view.allocs_of(JOB).values())
        assert world.view.job_allocs.places(JOB) == places
        bundle = bundle_of(world.queues, world.state, evaluation, token)
        if bundle.windows:
            whole = eval_bundle(world.state, evaluation, token=token, delivered_at=world.now)
            whole = replace(whole, terms=bundle.terms)
            assert outcome(world, bundle) == outcome(world, whole)
            counts.append(len(whole.allocs) - len(bundle.allocs))
        schedule(world, evaluation, token)

    monkeypatch.setattr(EquippedCluster, "_schedule", compared)
    return counts


@pytest.mark.parametrize("seeds", [range(10), pytest.param(range(10, 70), marks=pytest.mark.extended)])
def test_windows_change_no_plan(seeds, omitted):
    for seed in seeds:
        rng = Random(seed)
        world = EquippedCluster(
            {"CPU": rng.choice((300, 1300, 1800, 3000))},
            {**rng.choice(({}, attempts(0), attempts(1))), **rng.choice(({}, {}, STICKY))},
            groups=rng.choice((1, 2)),
            array_limit=rng.choice((0, 0, 0, 1, 2, 4)),
            disconnect=rng.choice(((), (), WAITS)),
        )
        world.submit(15)
        for _ in range(60):
            act(world, rng)
            world.store.validate()
    assert sum(map(bool, omitted)) > 10 * len(seeds)


def act(world, rng):
    draw, running = rng.random(), world.running()
    if draw < 0.6 and running:
        world.end(rng.choice(running), COMPLETE if draw < 0.45 else FAILED)
    elif draw < 0.7:
        world.tick()
    elif draw < 0.74:
        release = rng.choice(("good", "good", "good-2"))
        world.submit(rng.choice((6, 15, 25)), release=release, AllAtOnce=rng.random() < 0.2)
    elif draw < 0.78:
        world.ask("job.deregister", JobID=JOB)
        world.settle()
        world.submit(15)
    else:
        rng.choice([action for name, action in actions(world) if not name.startswith(("submit", "scale"))])()
    world.is_busy = False
    world.settle()


def test_a_finished_writer_of_a_csi_volume_is_still_known_as_the_jobs_own(omitted):
    world = EquippedCluster({"CPU": 100}, csi("single-node-writer"), groups=2, array_limit=1)
    world.submit(1)
    (first,) = world.running()
    claim = CSIClaim(allocation_id=first.id, node_id=first.node_id, mode="write", access_mode="single-node-writer")
    world.write([CSIVolumeClaim(volume_id="disk", namespace="default", claim=claim)])
    world.end(first, COMPLETE)
    world.settle()
    assert [alloc.name for alloc in world.running()] == ["app.b[0]"]
    assert omitted[-1] == 1


def lines_for_exits(world, count, endings, monkeypatch):
    """The lines of orch that run for eight exits in the middle of a job, and for the reschedules that follow."""
    loads = NodeLoads()  # as in the plan applier
    monkeypatch.setattr(one_thread, "verify_plan", partial(verify_plan, loads=loads))
    world._check_write = lambda events: loads.observe(events, world.state)
    world.submit(count)
    for number in range(count // 2):
        if number % 10 == 0:
            world.ask("alloc.stop", AllocID=world.running()[0].id)
            world.settle()
        while not world.running():
            world.tick()
        world.end(world.running()[0], endings[number % len(endings)])
        world.settle()
    world.tick()
    world.tick()
    lines = 0

    def count_line(frame, event, _):
        nonlocal lines
        lines += event == "line"
        return count_line

    def trace(frame, *_):
        is_product = frame.f_globals["__name__"].startswith("orch.")
        return count_line if is_product else None

    run_nodes, tracer = world._run_nodes, sys.gettrace()
    world._run_nodes = lambda: None  # scripted nodes read all allocations
    for number in range(8):
        alloc = world.running()[-1]
        sys.settrace(trace)
        try:
            world.end(alloc, endings[number % len(endings)])
            world.settle()
            world.now += 21 * SECOND
            world.settle()
        finally:
            sys.settrace(tracer)
        run_nodes()
    return lines


GPU = {"CPU": 100, "Devices": [{"Name": "gpu", "Count": 1}]}
HEAVY = pytest.mark.extended


@pytest.mark.parametrize(
    ("resources", "group", "limit", "endings"),
    [
        pytest.param({"CPU": 100}, {}, 4, [COMPLETE], id="max_parallel"),
        pytest.param({"CPU": 100}, attempts(0), 1, [FAILED], id="failures", marks=HEAVY),
        pytest.param({"CPU": 1800}, {}, 0, [COMPLETE], id="no capacity", marks=HEAVY),
        pytest.param(GPU, attempts(0), 0, [COMPLETE, FAILED], id="GPUs and failures"),
        pytest.param({"CPU": 10}, {}, 0, [FAILED, COMPLETE], id="all at once"),
        pytest.param({"CPU": 1800}, STICKY, 0, [COMPLETE], id="sticky volumes", marks=HEAVY),
        pytest.param({"CPU": 1800}, csi("multi-node-multi-writer"), 0, [COMPLETE], id="CSI volumes", marks=HEAVY),
    ],
)
def test_the_cost_of_an_exit_does_not_grow_with_the_count(resources, group, limit, endings, monkeypatch):
    worlds = {count: EquippedCluster(resources, group, array_limit=limit) for count in (60, 300)}
    small, large = (lines_for_exits(world, count, endings, monkeypatch) for count, world in worlds.items())
    assert 1000 < large < 1.03 * small


@pytest.mark.parametrize("migrating", [(), (1,), (0, 1)])
@pytest.mark.parametrize(("slots", "has_window"), [((0, 9), True), ((0, 10), False), ((3, 3), False)])
def test_a_surplus_allocation_needs_the_whole_job(slots, has_window, migrating):
    cluster = Cluster(make_node("n"))
    cluster.apply(JobRegister(job=make_job(Type="batch"), namespace="default"))
    job = cluster.store.snapshot().job("default", "web")
    for number, slot in enumerate(slots):
        alloc = make_alloc(str(slot), "n", job_version=job.version, job_create_index=job.create_index)
        transition = DesiredTransition(migrate=number in migrating or None)
        cluster.place(replace(alloc, id=f"a{number}", desired_transition=transition))
    assert bool(slot_windows(cluster.store.snapshot(), job, make_eval("e"))) == has_window
