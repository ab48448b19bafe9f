"""What the container drivers make of a daemon's responses. A small web server stands for the daemon."""

import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest
from docker.errors import APIError

from orch.common.interfaces import TaskUsage
from orch.drivers.containers import client, stats
from orch.drivers.containers.cgroups import ignores_soft_limits, uses_host_systemd
from orch.drivers.containers.disk import image_directory
from orch.model.values import SECOND
from orch.node.metering.usage import Meter
from orch.node.processes import cgroups
from tests.support.cases import cases
from tests.support.ports import refusing_address
from tests.support.sysfs_files import write


class Daemon(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(self.server.statuses.pop(0))
        self.end_headers()
        self.wfile.write(b'{"message": "text"}')

    def do_DELETE(self):
        self.do_GET()


@pytest.mark.parametrize("method", ["inspect_container", "remove_container"])
@cases("statuses", passing_error=[500, 500, 200], lasting_error=[500, 500, 500], missing_container=[404], success=[200])
def test_only_a_server_error_is_retried_and_no_proxy_is_used(monkeypatch, method, statuses):
    monkeypatch.setattr(client, "RETRY_DELAYS", (0, 0))
    for name, value in {"http_proxy": f"http://{refusing_address()}", "no_proxy": "", "NO_PROXY": ""}.items():
        monkeypatch.setenv(name, value)
    with HTTPServer(("127.0.0.1", 0), Daemon) as server:
        server.statuses, status = list(statuses), 200
        threading.Thread(target=server.serve_forever, args=(0.005,)).start()
        try:
            with client.DaemonClient(f"tcp://127.0.0.1:{server.server_port}", version="1.41") as daemon:
                getattr(daemon, method)("c0ffee")
        except APIError as error:
            status = error.status_code
        finally:
            server.shutdown()
    assert (status, server.statuses) == (statuses[-1], [])


SNAPSHOTTER = [["driver-type", "io.containerd.snapshotter.v1"]]
SYSTEM = "/run/containerd/containerd.sock"


@cases(
    ("status", "socket", "config", "expected"),
    a_graph_driver=([["Backing Filesystem", "extfs"]], SYSTEM, "", "/large/docker"),
    podman=(None, None, "", "/large/docker"),
    a_fresh_docker_29=(SNAPSHOTTER, SYSTEM, '#root = "/old"', "/var/lib/containerd"),
    a_moved_containerd=(SNAPSHOTTER, f"/var{SYSTEM}", 'version = 2\nroot = "/large/c"', "/large/c"),
    a_containerd_of_dockerd=(SNAPSHOTTER, "/var/run/docker/containerd/containerd.sock", "", "/large/docker"),
    an_unknown_containerd=(SNAPSHOTTER, "/run/k3s/containerd/containerd.sock", "", ""),
    a_broken_configuration=(SNAPSHOTTER, SYSTEM, "root =", ""),
)
def test_the_directory_of_images_with(status, socket, config, expected):
    info = {"DockerRootDir": "/large/docker", "DriverStatus": status, "Containerd": socket and {"Address": socket}}
    assert image_directory(info, lambda: config) == expected


@cases("memory", cgroup_v1={"rss": 1, "cache": 2, "swap": 3}, cgroup_v2={"anon": 1, "file": 2, "swap": 3})
def test_statistics_of(monkeypatch, memory):
    monkeypatch.setattr(stats, "time", SimpleNamespace(time_ns=iter((10 * SECOND, 20 * SECOND)).__next__))
    meter = Meter()
    assert stats.usage_of({"cpu_stats": None}, meter, "task") == TaskUsage(timestamp=10 * SECOND)
    times = {"total_usage": 5 * SECOND, "usage_in_usermode": 4 * SECOND, "usage_in_kernelmode": SECOND}
    response = {
        "cpu_stats": {"cpu_usage": times, "throttling_data": {"throttled_periods": 6, "throttled_time": 7}},
        "memory_stats": {"stats": memory, "usage": 4, "max_usage": 5},
        "pids_stats": {"current": 8},
    }
    assert stats.usage_of(response, meter, "task") == TaskUsage(
        timestamp=20 * SECOND,
        cpu_total_ns=5 * SECOND,
        cpu_percent=50,
        cpu_user_percent=40,
        cpu_system_percent=10,
        memory_rss=1,
        memory_cache=2,
        memory_swap=3,
        memory_usage=4,
        memory_max=5,
        throttled_periods=6,
        throttled_ns=7,
        pids=8,
    )


@cases(
    "info, expected",
    systemd=({"CgroupDriver": "systemd", "SecurityOptions": None}, True),
    rootless=({"CgroupDriver": "systemd", "SecurityOptions": ["name=seccomp", "name=rootless"]}, False),
    cgroupfs=({"CgroupDriver": "cgroupfs"}, False),
)
def test_whether_the_hosts_systemd_manages_the_cgroups(info, expected):
    assert uses_host_systemd(info) == expected


@cases("limit, lacks", ignored=("9223372036854771712", True), applied=("1048576", False), no_controller=(None, False))
def test_a_soft_limit_on_cgroup_v1(tmp_path, monkeypatch, limit, lacks):
    write(tmp_path, {"memory.soft_limit_in_bytes": limit} if limit else {})
    removed = []
    monkeypatch.setattr(cgroups, "version", lambda: "v1")
    monkeypatch.setattr(cgroups, "create", lambda name, limits: (str(tmp_path),))
    monkeypatch.setattr(cgroups, "remove", removed.extend)
    assert (ignores_soft_limits.__wrapped__(), removed) == (lacks, [str(tmp_path)])
