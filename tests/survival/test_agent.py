"""`orch agent` on three hosts with real Ray: the cluster survives losses without an operator or a lost write."""

from __future__ import annotations

import time

import pytest

from tests.support.host_agents import agents
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]


def test_the_cluster_survives_the_loss_of_the_heads_host_and_a_reboot_of_all_hosts() -> None:
    with agents("a", "b", "c") as (cluster, writer):
        (head,) = cluster.heads()
        others = [name for name in "abc" if name != head]

        def is_leader() -> bool:
            cluster.orch(head, "operator", "raft", "transfer-leadership", f"-peer-id={'abc'.index(head) + 1}")
            return str(cluster.api(head, "status/leader")).startswith(f"{cluster.net.address(head)}:")

        wait_until(is_leader, "the head's host to be the leader")
        survivors, raylets = cluster.tasks(*others), {cluster.daemon(name, "raylet").pid for name in others}
        cluster.net.isolate(head)
        cluster.power_off(head)
        lost_at = time.monotonic()
        wait_until(lambda: len(cluster.tasks(*others)) == 3, "the lost task to be replaced")  # not after five minutes
        print(f"task replaced after {time.monotonic() - lost_at:.0f} s")
        wait_until(lambda: any(cluster.daemon(name, "gcs_server") for name in others), "a new head")
        writer.wait_for_a_write()
        assert raylets <= cluster.pids(*others), "the old Ray serves while the new Ray starts"
        wait_until(lambda: not raylets & cluster.pids(*others), "the takeover", timeout=240)
        wait_until(lambda: cluster.is_healthy(*others), "the cluster on the new head", timeout=240)
        writer.wait_for_a_write()
        print(f"writes on the new head after {time.monotonic() - lost_at:.0f} s")
        assert survivors < cluster.tasks(*others) and len(cluster.starts()) == 4
        assert not writer.lost(others[0])

        cluster.power_off(*others)
        cluster.net.heal()
        cluster.start("a", "b", "c")
        wait_until(lambda: cluster.is_healthy("a", "b", "c"), "the cluster to return", timeout=240)
        wait_until(lambda: len(cluster.tasks("a", "b", "c")) == 3, "the service to run again")
        writer.wait_for_a_write()
        assert not writer.lost("a")


def test_tasks_keep_running_through_restarts_of_ray_and_of_the_agent() -> None:
    everyone = ("a", "b", "c", "w")
    with agents(*everyone, grace="3m") as (cluster, writer):  # Ray may restart slowly on a busy machine
        tasks = cluster.tasks(*everyone)

        def recovers(name: str, old_raylet: int) -> None:
            wait_until(lambda: (new := cluster.daemon(name, "raylet")) and new.pid != old_raylet, "a new raylet")
            wait_until(lambda: cluster.is_healthy(*everyone), f"{name} to rejoin", timeout=240)
            writer.wait_for_a_write()

        for name, program in (("w", "raylet"), (cluster.heads()[0], "gcs_server")):
            raylet, victim = cluster.daemon(name, "raylet"), cluster.daemon(name, program)
            assert raylet is not None and victim is not None
            victim.kill()
            recovers(name, raylet.pid)

        for how in ("terminate", "kill"):
            name = next(name for name in "abc" if name not in cluster.heads())
            raylet = cluster.daemon(name, "raylet")
            assert raylet is not None
            getattr(cluster.running[name], how)()
            assert cluster.running[name].wait(60) == (0 if how == "terminate" else -9)
            cluster.start(name)
            recovers(name, raylet.pid)

        assert cluster.tasks(*everyone) == tasks and len(cluster.starts()) == 4
        assert not writer.lost("a")


def test_two_heads_are_harmless_and_converge() -> None:
    with agents("a", "b", "c") as (cluster, writer):
        (head,) = cluster.heads()
        others = [name for name in "abc" if name != head]
        survivors, raylets = cluster.tasks(*others), {cluster.daemon(name, "raylet").pid for name in others}
        cluster.net.isolate(head)
        wait_until(lambda: len(cluster.heads()) == 2, "a second head")
        wait_until(lambda: not raylets & cluster.pids(*others), "the takeover", timeout=240)
        before = len(writer.acknowledged)
        wait_until(lambda: len(writer.acknowledged) > before + 5, "writes on the side of the quorum", timeout=240)
        assert head not in {name for _, name in writer.acknowledged[before:]}

        cluster.net.heal()
        wait_until(lambda: cluster.is_healthy(head, *others), "one head", timeout=240)
        wait_until(lambda: len(cluster.tasks(head, *others)) == 3, "the replaced task to stop")
        assert cluster.heads() != [head] and survivors <= cluster.tasks(*others)
        assert not writer.lost(head)
