"""What a node checks periodically, and when that makes the node register again."""

from orch.common.workers import Workers
from orch.node import runtime
from orch.node.fs.disk_capacity import DiskCapacity
from orch.node.watchers import host_watch
from tests.node.mock_node import mock_job, mock_node, periodic_work, start
from tests.node.mock_node import node as node
from tests.support.cases import cases


@cases("job_type, is_idle", system_job=("system", True), batch_job=("batch", False))
def test_the_disks_capacity_is_measured_exactly_only_beside_system_jobs(node, monkeypatch, job_type, is_idle):
    changes, asked = [], []

    def refresh(_, *, is_idle):
        asked.append(is_idle)
        return len(asked) == 2

    measure = periodic_work(node, monkeypatch, lambda: changes.append(len(asked)))["host/disk-capacity"]
    start(node, mock_job(type=job_type))
    monkeypatch.setattr(DiskCapacity, "refresh", refresh)
    measure()
    measure()
    assert (asked, changes) == ([is_idle] * 2, [2])


def test_a_node_registers_again_when_a_servers_ports_have_changed(node, monkeypatch):
    changes = []
    poll = periodic_work(node, monkeypatch, lambda: changes.append(True))["host/ports"]
    poll()
    assert changes == []
    monkeypatch.setattr(runtime, "reserved_ports", lambda config: "4646")
    poll()
    assert changes == [True]


def test_a_slow_start_gives_up_its_seat(node, monkeypatch):
    released = []
    monkeypatch.setattr(Workers, "release_overdue", lambda pool, seconds: released.append((pool, seconds)))
    periodic_work(node, monkeypatch)["host/starters"]()
    assert released == [(node.client._shared.starters, host_watch.STARTER_SECONDS)]


@cases(
    "options, watches",
    default=({}, {"host/pids", "host/memory"}),
    no_limits=({host_watch.RAW_EXEC_LIMITS.name: "0"}, {"host/pids"}),
    no_stops=({host_watch.STOP_UNDER_PRESSURE.name: "0"}, set()),
)
def test_the_watches_that_kill_follow_the_nodes_options(tmp_path, monkeypatch, options, watches):
    monkeypatch.setattr(host_watch, "LINUX", True)
    with mock_node(tmp_path, options=options) as node:
        assert periodic_work(node, monkeypatch).keys() & {"host/pids", "host/memory"} == watches
