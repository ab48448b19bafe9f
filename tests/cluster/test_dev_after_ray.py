"""A development cluster stays private in a program that has already imported Ray."""

import os
import subprocess
import sys

import pytest

from orch.common.rpc.ray_releases import is_untested

PROGRAM = """
import ray, grpc, ipaddress, psutil, pytest, sys
from ray.core.generated import gcs_service_pb2 as messages, gcs_service_pb2_grpc as services
from orch import cluster
from orch.common.rpc import ray_releases
from orch.config.settings.records import ClusterSettings
from tests.support.ports import free_port

if sys.argv[1] == "untested":
    ray_releases.NEWEST_TESTED_RAY = "2.0"
with cluster.dev(ClusterSettings(http_port=free_port()), temporary=True):
    own = [psutil.Process(), *psutil.Process().children(recursive=True)]
    pids = {process.pid for process in own}
    hosts = {one.laddr.ip for one in psutil.net_connections() if one.pid in pids and one.status == "LISTEN"}
    assert hosts and all(ipaddress.ip_address(host.removeprefix("::ffff:")).is_loopback for host in hosts), hosts
    channel = grpc.insecure_channel(ray.get_runtime_context().gcs_address, [("grpc.enable_http_proxy", 0)])
    with channel, pytest.raises(grpc.RpcError, match="UNAUTHENTICATED"):
        services.NodeInfoGcsServiceStub(channel).GetClusterId(messages.GetClusterIdRequest(), timeout=60)
"""


@pytest.mark.slow
@pytest.mark.parametrize("release", ["installed", pytest.param("untested", marks=pytest.mark.extended)])
def test_ray_listens_on_loopback_and_needs_its_token(pytestconfig, release):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("RAY_")}
    command = [sys.executable, "-c", PROGRAM, release]
    done = subprocess.run(command, cwd=pytestconfig.rootpath, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert done.stderr.count("the newest that this orch was tested with") == (release == "untested" or is_untested())
