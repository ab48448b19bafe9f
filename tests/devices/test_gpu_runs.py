"""`orch run` and `orch doctor -gpu` with a team's token, on two nodes with eight fake GPUs each."""

import json
import os
import re
import shlex
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

import orch
from orch.cli.checks.gang_doctor import judge
from orch.devices.gang_check import transport
from orch.sdk.launch.settings.run_options import RunOptions
from tests.support.marks import needs_isolation
from tests.support.nvml import FakeNvml
from tests.support.paths import ROOT
from tests.support.projects import cli, package, wheel, write
from tests.support.sdk_cluster import Running
from tests.support.transfer_progress import next_message

NODES = 2
HAS_TORCH = find_spec("torch") is not None
needs_torch = pytest.mark.skipif(not HAS_TORCH, reason="torch is needed in this environment")
TRAIN = """
    import os
    from pathlib import Path
    import torch, torch.distributed as group

    def private_mib():
        return int(Path("/proc/self/status").read_text().partition("RssAnon:")[2].split()[0]) >> 10

    ballast = b"x" * (max(300 - private_mib(), 0) << 20)
    if "WORLD_SIZE" in os.environ:
        group.init_process_group("gloo")
        total = torch.ones(1)
        group.all_reduce(total)
        if group.get_rank() == 0:
            print("ranks", int(total), os.environ["NCCL_SOCKET_IFNAME"])
        group.destroy_process_group()
    else:
        import tiny
        Path("/data/seen").write_text(os.environ["HF_TOKEN"])
        Path("out").mkdir(exist_ok=True)
        Path("out/model").write_text(Path("/data/seen").read_text())
"""
TUNE = """
    import ray

    @ray.remote(num_gpus=1)
    class Trial:
        def run(self):
            self.ballast = b"x" * (300 << 20)
            return ray.get_runtime_context().get_node_id(), *ray.get_gpu_ids()

    ray.init()
    trials = [Trial.options(num_cpus=1).remote() for _ in range(int(ray.cluster_resources()["GPU"]))]
    print("trials", len(set(ray.get([trial.run.remote() for trial in trials], timeout=240))))
"""


@pytest.fixture(scope="module")
def hosts(tmp_path_factory):
    directory = tmp_path_factory.mktemp("gpus")
    with pytest.MonkeyPatch.context() as patch:
        FakeNvml(directory / "nvml", 8).load(patch)
        options = {"memory_total_mb": "16000", "driver.denylist": "exec,docker,podman"}
        running = Running(directory, options, nodes=NODES)
        yield running
        running.close()


@pytest.mark.slow
def test_a_run_says_what_it_got_and_has_that_much(hosts, tmp_path):
    script = "echo $NOMAD_MEMORY_LIMIT $NCCL_SOCKET_IFNAME"
    done = cli(hosts, tmp_path, "run", "-nodes=2", "-gpus=4", "-gpu-model=h200", "-cpus=0.5", "--", "sh", "-c", script)
    assert done.returncode == 0, done.stderr
    got = r"on 2 nodes, each with 4 GPUs \(Fake H200\), 1 CPU and 6.2 GiB of memory"
    assert re.fullmatch(rf"Running as job \S+ {got}", done.stderr.splitlines()[0])
    assert done.stdout.count("6400 =lo") == NODES


@pytest.mark.slow
def test_a_slurm_script_has_a_mask_of_its_gpus_and_each_task_a_part(hosts, tmp_path):
    directives = "#SBATCH -N 2 --ntasks-per-node=2 --gpus-per-task=1 --mem=200M"
    write(
        tmp_path, {"job.sh": f"#!/bin/sh\n{directives}\necho $CUDA_VISIBLE_DEVICES\nsrun printenv CUDA_VISIBLE_DEVICES"}
    )
    done = cli(hosts, tmp_path, "run", "-cpus=0.5", "job.sh")
    assert done.returncode == 0, done.stderr
    whole, *parts = done.stdout.splitlines()
    assert (len(whole.split(",")), len(parts)) == (2, 4)
    assert set(whole.split(",")) <= set(parts)


@pytest.mark.slow
def test_a_run_that_waited_says_what_it_got_once_it_is_placed(hosts, tmp_path):
    holder = orch.run_command("sleep", "300", cluster=hosts.cluster, working_dir=tmp_path, nodes=NODES, gpus=8)
    holder.wait("running", 120)
    env = {**os.environ, "ORCH_ADDR": hosts.address, "NOMAD_TOKEN": hosts.cluster.client.token}
    command = [
        Path(sys.executable).with_name("orch"),
        "run",
        "-gpus=1",
        "-cpus=0.5",
        "-memory=200MiB",
        "--",
        "sleep",
        "60",
    ]
    pipes = {"stdin": subprocess.DEVNULL, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, cwd=tmp_path, env=env, text=True, **pipes) as process:
        first = next_message(process.stderr)
        holder.stop()
        placed = next((line for line in process.stderr if line.startswith("Running")), "")
        hosts.cluster.job(placed.split()[3]).stop()
        process.stderr.read()
    assert re.fullmatch(r"Queued as job \S+: .+\n", first)
    assert re.fullmatch(r"Running as job \S+ on n[12] with 1 GPU \(Fake H200\), 1 CPU and 200 MiB of memory\n", placed)


@pytest.mark.parametrize(
    ("settings", "share", "devices"),
    [
        ({}, None, []),
        ({"gpus": 1}, ["cpu", "memory"], []),
        ({"gpus": 1, "memory": "1GiB"}, ["cpu"], []),
        ({"gpus": 1, "cpus": 2, "resources": {"memory": 100}}, None, []),
        ({"tpus": 4, "fpgas": 1, "cpu": 100}, ["memory"], [("tpu", 4), ("fpga", 1)]),
    ],
)
def test_only_unstated_resources_follow_the_devices(settings, share, devices):
    [task] = RunOptions(settings)._job("j", 1, {}).to_json()["Job"]["TaskGroups"][0]["Tasks"]
    assert (task.get("Orch") or {}).get("HostShare") == share
    assert [(device["Name"], device["Count"]) for device in task["Resources"].get("Devices", ())] == devices


@pytest.mark.parametrize(
    ("settings", "error"), [({"tpus": 0.5}, "tpus is a whole number"), ({"gpu_model": 100}, "gpu_model is a text")]
)
def test_wrong_device_settings_are_rejected(settings, error):
    with pytest.raises(TypeError, match=error):
        RunOptions(settings)


@pytest.mark.slow
@pytest.mark.extended
@needs_torch
@needs_isolation
def test_the_readmes_commands_work_for_a_team(hosts, tmp_path):
    assert cli(hosts, tmp_path, "team", "create", "vision", "-gpus", "16", "-volume", "data").returncode == 0
    invitation = cli(hosts, tmp_path, "team", "invite", "vision", "researcher").stdout
    member = {"XDG_CONFIG_HOME": str(tmp_path), "ORCH_ADDR": "", "NOMAD_TOKEN": "", "ORCH_CONTEXT": "", "HF_TOKEN": "t"}
    added = cli(hosts, tmp_path, "context", "add", "-", env=member, stdin=invitation)
    assert added.returncode == 0, added.stderr
    project = tmp_path / "project"
    package(project, "model", "")
    wheel(project, "")
    write(project, {"train.py": TRAIN, "tune.py": TUNE, "req.txt": "./tiny-1.0-py3-none-any.whl\n"})
    outputs = []
    for line in re.findall(r"^orch run -.*", (ROOT / "README.md").read_text(), re.MULTILINE)[-3:]:
        words = shlex.split(line.replace("-nodes 4", f"-nodes {NODES}"), comments=True)
        done = cli(hosts, project, *words[1:], env=member, timeout=600)
        assert done.returncode == 0, done.stderr
        assert "(Fake H200)" in done.stderr.splitlines()[0]
        outputs.append(done.stdout)
    assert (project / "out/model").read_text() == "t"
    assert f"ranks {8 * NODES} =lo" in outputs[1] and f"trials {8 * NODES}" in outputs[2]
    assert {job["Namespace"] for job in hosts.cluster.client.get("/v1/jobs", namespace="vision").data} == {"vision"}


@pytest.mark.slow
@pytest.mark.extended
def test_the_doctor_runs_a_job_on_two_nodes(hosts, tmp_path):
    environment = {"HOME": str(tmp_path), "DOCKER_HOST": f"unix://{tmp_path}/none", "RAY_TMPDIR": str(tmp_path)}
    report = cli(hosts, tmp_path, "doctor", "-gpu", env=environment, timeout=900).stdout
    assert "runs on two nodes with 8 GPU(s) each" in report
    assert len(re.findall("the compiler .* builds Python modules on node n[12]", report)) == NODES, report
    if HAS_TORCH:
        assert "sees no GPU, so the job used gloo over TCP" in report
        assert float(re.search(r"all-reduce among 16 processes: (\S+) GB/s", report)[1]) > 0
    else:
        assert "add -gpu-pip torch" in report
    assert "orch-doctor" not in json.dumps(hosts.cluster.client.get("/v1/jobs").data)


@pytest.mark.parametrize(
    ("changes", "passed", "text"),
    [
        ({}, True, "NCCL uses the network IB"),
        ({}, True, "all-reduce among 16 processes: 42 GB/s"),
        ({"transport": "Socket"}, False, "although the job has RDMA adapters"),
        ({"transport": "Socket", "has_rdma": False}, None, "NCCL uses TCP"),
        ({"is_right": False}, False, "a wrong sum"),
        ({"compiler_problem": "there is no gcc or clang"}, False, "install gcc and python3-dev"),
    ],
)
def test_the_doctor_judges_what_the_job_reports(changes, passed, text):
    report = {"compiler": "gcc", "backend": "nccl", "has_rdma": True, "ranks": 16, "is_right": True}
    report |= {"transport": transport("a:1:1 [0] NCCL INFO Using network IB\n"), "bytes_per_second": 42e9}
    assert [result.passed for result in judge({"a": report | changes}) if text in result.text] == [passed]
