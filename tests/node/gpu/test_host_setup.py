"""What a GPU task inherits of its host's set-up."""

import pytest

from orch.node.gpu.host_setup import host_setup
from tests.support import gpu_node
from tests.support.cases import cases
from tests.support.gpu_node import JOB
from tests.support.marks import needs_isolation
from tests.support.sysfs_files import write

gpus = gpu_node.gpus

FILES = {
    "opt/driver/libcuda.so.1": "",
    "usr/local/nvidia/lib64/libnvidia-ml.so.1": "",
    "opt/cuda/libcudart.so.12": "",
    "etc/nccl.conf": "NCCL_TOPO_FILE=/opt/topology.xml\nNCCL_GRAPH_FILE=/opt/missing\n",
    "opt/topology.xml": "",
    "opt/tuner.conf": "",
    "opt/debug.log": "",
}
NCCL = {"NCCL_TUNER_CONFIG_PATH": "/opt/tuner.conf", "NCCL_DEBUG_FILE": "/opt/debug.log", "NCCL_SOCKET_IFNAME": "ens5"}


def test_a_task_gets_the_drivers_directories_nccls_variables_and_the_files_that_nccl_reads(tmp_path):
    write(tmp_path, FILES)
    path = "/opt/cuda:/opt/driver:.:/usr/local/nvidia/lib64"
    given = host_setup({"LD_LIBRARY_PATH": path, "RAY_AUTH_TOKEN": "x", **NCCL}, has_host_network=True, root=tmp_path)
    assert given.env == {**NCCL, "LD_LIBRARY_PATH": "/opt/driver:/usr/local/nvidia/lib64"}
    assert [one.task_path for one in given.mounts] == ["/opt/driver", "/opt/topology.xml", "/opt/tuner.conf"]


@pytest.mark.parametrize(
    ("variables", "env", "mounts"),
    [
        ({}, {"NCCL_TOPO_FILE": "/opt/topology.xml"}, ["/opt/topology.xml"]),
        ({"NCCL_TOPO_FILE": "/missing"}, {}, []),
        ({"NCCL_CONF_FILE": "/missing"}, {}, []),
    ],
)
def test_a_task_gets_the_settings_in_the_home_of_rays_user(tmp_path, variables, env, mounts):
    write(tmp_path, {"home/ray/.nccl.conf": "NCCL_TOPO_FILE=/opt/topology.xml\n", "opt/topology.xml": ""})
    given = host_setup({"HOME": "/home/ray", **variables}, has_host_network=True, root=tmp_path)
    assert (given.env, [mount.task_path for mount in given.mounts]) == (env | variables, mounts)


def test_a_bridged_task_is_not_told_of_the_hosts_interface(tmp_path):
    assert "NCCL_SOCKET_IFNAME" not in host_setup(NCCL, has_host_network=False, root=tmp_path).env


@pytest.mark.slow
@needs_isolation
async def test_an_isolated_task_finds_the_driver_and_the_topology_file(gpus, tmp_path, monkeypatch):
    write(tmp_path, {"driver/libcuda.so.1": "driver\n", "topology.xml": "topology\n"})
    monkeypatch.setenv("LD_LIBRARY_PATH", str(tmp_path / "driver"))
    monkeypatch.setenv("NCCL_TOPO_FILE", str(tmp_path / "topology.xml"))
    text = JOB.replace("raw_exec", "exec").replace(
        "sleep 1000 &", "echo $(cat $LD_LIBRARY_PATH/* $NCCL_TOPO_FILE); sleep 1000 &"
    )
    monkeypatch.setattr(gpu_node, "JOB", text)
    await gpus.submit("inherits", "orch { gpus = 1 }")
    assert (await gpus.output("inherits"))[:2] == ["driver", "topology"]


@cases(
    "variables, mounts",
    own_file_before_the_hosts=({"NCCL_CONF_FILE": "/etc/own.conf"}, ["/opt/tuner.conf"]),
    variable_before_any_file=(
        {"NCCL_CONF_FILE": "/etc/own.conf", "NCCL_TOPO_FILE": "/opt/debug.log"},
        ["/opt/debug.log"],
    ),
    no_file_that_nccl_writes=({"NCCL_TOPO_DUMP_FILE": "/opt/debug.log"}, ["/opt/topology.xml"]),
    no_directory=({"NCCL_TOPO_FILE": "/opt"}, []),
    no_relative_path=({"NCCL_TOPO_FILE": "opt/tuner.conf", "LD_LIBRARY_PATH": "opt/driver"}, []),
    target_of_a_system_directorys_link=({"NCCL_TOPO_FILE": "/etc/link"}, ["/opt/tuner.conf"]),
    other_link_at_its_own_path=({"NCCL_TOPO_FILE": "/opt/link"}, ["/opt/link"]),
)
def test_the_read_only_mounts_of_a_task(tmp_path, variables, mounts):
    write(tmp_path, {**FILES, "etc/own.conf": "NCCL_TOPO_FILE=/opt/tuner.conf"})
    for directory in ("etc", "opt"):
        (tmp_path / directory / "link").symlink_to("../opt/tuner.conf")
    given = host_setup(variables, has_host_network=True, root=tmp_path)
    assert [(mount.task_path, mount.read_only) for mount in given.mounts] == [(path, True) for path in mounts]


def test_a_bridged_task_gets_no_address_of_the_host_from_the_file_in_rays_home(tmp_path):
    write(tmp_path, {"home/.nccl.conf": "NCCL_COMM_ID=10.0.0.1:1\nNCCL_SOCKET_IFNAME=eth0\nNCCL_DEBUG=INFO"})
    assert host_setup({"HOME": "/home"}, has_host_network=False, root=tmp_path).env == {"NCCL_DEBUG": "INFO"}
