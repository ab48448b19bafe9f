"""A gang loses a host in a simulated cluster of real actors, beside a job that waits for its nodes."""

from dataclasses import replace

import pytest

from orch.sim.checkers import Violation
from orch.sim.cluster.mutants import CLUSTER_MUTANTS
from orch.sim.cluster.options import draw_cluster_options
from orch.sim.cluster.run import ClusterRun
from tests.support.batch_world import NEVER_AGAIN

pytestmark = pytest.mark.slow


def lose_a_host():
    quiet = {"servers": 1, "nodes": 2, "loss": 0.0, "clock_skew": 0.0, "thinking": 0.01, "upgrades": False}
    run = ClusterRun(replace(draw_cluster_options(2), duration=70.0, heartbeat_ttl=10, **quiet))
    cluster = run.cluster

    async def submit():
        for name, count in (("gang", 2), ("waiter", 1)):
            config = {"command": "x", "seconds": 20}
            task = {"Name": "t", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 3000, "MemoryMB": 64}}
            group = {"Name": "g", "Count": count, "Tasks": [task], **NEVER_AGAIN}
            job = {"ID": name, "Type": "batch", "Orch": {"Gang": count > 1}, "TaskGroups": [group]}
            await run._users._ask(cluster.ask_from("user-0"), "job.register", Job=job, JobID=name, Namespace="default")

    run._users.begin = lambda: cluster.loop.call_later(2.0, lambda: cluster.loop.create_task(submit()))
    run._nemesis.begin = lambda: cluster.loop.call_later(5.0, run._nemesis.switch_off, next(iter(cluster.hosts)))
    return run.run()


@pytest.mark.parametrize(
    ("bug", "finding"),
    [
        ("", ""),
        ("restarting gangs hold nothing", "a restarting gang keeps its place"),
        ("a lost host costs an attempt", "a lost host costs no attempt"),
    ],
)
def test_the_checkers_see_the_hold_and_the_lost_host(bug, finding):
    if not bug:
        assert lose_a_host().placed >= 4
        return
    (mutant,) = (one for one in CLUSTER_MUTANTS if one.name == bug)
    with mutant.planted(), pytest.raises(Violation, match=finding):
        lose_a_host()
