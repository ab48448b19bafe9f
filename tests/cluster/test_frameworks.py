"""The examples of real frameworks, run with the commands in their docstrings, on two hosts of `ray start`."""

import ast
import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

import orch
from orch.model.errors import NotFound
from orch.sdk.client.run_data import open_remote
from tests.support.manual.examples import example as manual_example
from tests.support.one_server import one_server
from tests.support.paths import ROOT
from tests.support.projects import cli
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]
TIMEOUT = 600
HUB = {name: value for name, value in os.environ.items() if name.startswith(("HF_HUB_", "SSL_CERT_"))}
ENV = [f"-env={name}={value}" for name, value in {**HUB, "HF_HUB_DISABLE_TELEMETRY": "1"}.items()]
LONG_EPOCH = """
import builtins, os, threading

def print_and_pause(*words, plain=print, **options):
    plain(*words, **options)
    if words == ("finished epoch", 2) and os.environ["ORCH_GANG_ATTEMPT"] == "1":
        plain("pauses", flush=True)
        threading.Event().wait()

builtins.print = print_and_pause
"""
"""The examples save many times a second, so a kill at any other moment may interrupt the only save."""


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with one_server(tmp_path_factory.mktemp("frameworks"), "a", "b", flags=("-option=network_interface=lo",)) as hosts:
        address = f"http://127.0.0.1:{hosts.port}"
        yield SimpleNamespace(address=address, cluster=orch.Cluster(orch.Client(address)))


@pytest.fixture
def submit(running, tmp_path):
    """Starts an example from a copy of its directory."""
    jobs = []

    def submit(example, *flags, arguments=(), added_to_task="", prelude=""):
        source = ROOT / "examples" / example
        shutil.copytree(source.parent, tmp_path, dirs_exist_ok=True)
        if added_to_task:
            with (tmp_path / "task.py").open("a") as file:
                file.write(added_to_task)
        if prelude:
            (tmp_path / source.name).write_text(prelude + source.read_text())
        documented = shlex.split(ast.get_docstring(ast.parse(source.read_text())).splitlines()[-1])
        done = cli(running, tmp_path, "run", "-detach", *ENV, *flags, *documented[2:], *arguments)
        assert done.returncode == 0, done.stderr
        namespace = next((flag.partition("=")[2] for flag in flags if flag.startswith("-namespace")), "")
        jobs.append(running.cluster.job(done.stdout.strip(), namespace))
        return jobs[-1]

    yield submit
    for job in jobs:
        job.stop(purge=True)


def await_line(job, text):
    assert any(text in line for line in job.logs(follow=True)), "\n".join(job.logs(stderr=True))


def test_a_preempted_fine_tune_resumes_and_returns_its_model(running, submit, tmp_path):
    client = running.cluster.client
    client.put("/v1/operator/scheduler/configuration", {"PreemptionConfig": {"BatchSchedulerEnabled": True}})
    job = submit("finetune/train.py", "-priority=10")
    await_line(job, "'loss'")
    node = client.get(f"/v1/node/{job.allocations()[0]['NodeID']}").data
    memory = node["NodeResources"]["Memory"]["MemoryMB"] - node["ReservedResources"]["Memory"]["MemoryMB"] - 2000
    there = [orch.Constraint("${node.unique.id}", "=", node["ID"])]
    urgent = orch.Task("t", orch.raw_exec("/bin/true"), cpu=100, memory=memory)
    running.cluster.submit(orch.Job("urgent", urgent, type="batch", priority=90, constraint=there))
    said = [line for line in job.wait("complete", TIMEOUT).logs() if line.startswith(("resuming", "stopped"))]
    step = int(said[1].split()[-1])
    assert 0 < step < 200
    assert (said[0], said[3]) == ("resuming from None", "stopped at step 200")
    assert said[2] in (f"resuming from checkpoints/checkpoint-{saved}" for saved in (step, step - 1))
    assert cli(running, tmp_path, "job", "outputs", job.id).returncode == 0
    classify = (
        "from transformers import pipeline as p; print(*(one['label'] for one in p('text-classification', 'model')"
    )
    classify += "(['The play was fantastic.', 'The play was dreadful.'])))"
    assert subprocess.check_output([sys.executable, "-c", classify], cwd=tmp_path, text=True) == "LABEL_1 LABEL_0\n"


@pytest.mark.parametrize(
    "command",
    [["python", "stopped_trainer.py"], ["sh", "-c", 'python stopped_lightning.py "$0"; exit']],
    ids=["trainer", "lightning"],
)
def test_a_frameworks_own_save_on_sigterm_loses_no_step_in_three_drains(running, tmp_path, command):
    def numbers(lines, start):
        return [int(line.split()[-1]) for line in lines if line.startswith(start)]

    def has_made_a_step(starts):
        with suppress(NotFound):  # the log does not exist yet
            lines = list(job.logs())
            return len(numbers(lines, "starts at")) == starts and lines[-1].startswith("has made step")
        return False

    project, local = (shutil.copytree(ROOT / "tests/cluster/training", tmp_path / name) for name in ("run", "local"))
    flags = ["-detach", *ENV, "-env=HF_HUB_OFFLINE=1", "-memory=2GiB", "-checkpoint=checkpoints"]
    done = cli(running, project, "run", *flags, "--", *command, "3")
    assert done.returncode == 0, done.stderr
    job = running.cluster.job(done.stdout.strip())
    for starts in (1, 2, 3):
        wait_until(lambda starts=starts: has_made_a_step(starts), f"a step of start {starts}", TIMEOUT, interval=0.5)
        path = f"/v1/node/{max(job.allocations(), key=lambda alloc: alloc['CreateIndex'])['NodeID']}"
        running.cluster.client.put(f"{path}/drain", {"DrainSpec": {"Deadline": -1}})
        wait_until(lambda path=path: not running.cluster.client.get(path).data["Drain"], "the drain", TIMEOUT)
        running.cluster.client.put(f"{path}/eligibility", {"Eligibility": "eligible"})
    lines = list(job.wait("complete", TIMEOUT).logs())

    starts = numbers(lines, "starts at")
    assert len(starts) == 4 and starts == sorted(set(starts)), lines
    steps = numbers(lines, "has made step")
    assert len(steps) - len(set(steps)) <= 3, "the Trainer may save just before the last step of a start"
    environment = {**os.environ, "HF_HUB_OFFLINE": "1", "HF_HUB_DISABLE_TELEMETRY": "1", "OMP_NUM_THREADS": "1"}
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    undisturbed = subprocess.check_output([*command, "0"], cwd=local, env=environment, text=True).splitlines()[-1]
    assert undisturbed.startswith("weights") and lines[-1] == undisturbed


def test_the_manuals_pytorch_program_continues_from_its_checkpoint(running, tmp_path):
    (tmp_path / "train.py").write_text(manual_example("checkpoints.md", "import torch"))
    _, *documented = shlex.split(manual_example("checkpoints.md", "orch run -pip torch"))
    first = cli(running, tmp_path, *documented, timeout=TIMEOUT)
    assert first.stdout == "started at epoch 0; the weight is 3.00\n", first.stderr
    assert (tmp_path / "model.pt").exists()
    job = re.search(r"train-[0-9a-f]{12}", first.stderr)[0]
    second = cli(running, tmp_path, "run", "-resume", job, *documented[1:], timeout=TIMEOUT)
    assert second.stdout == "started at epoch 100; the weight is 3.00\n", second.stderr


@pytest.mark.parametrize("example", ["with_torchrun.py", "with_accelerate.py", "with_lightning.py"])
def test_ranks_end_with_the_same_weights_after_a_member_is_killed(running, submit, example):
    job = submit(f"distributed/{example}", arguments=["6"], added_to_task=LONG_EPOCH)
    for rank in (0, 1):
        await_line(job, f"[rank {rank}] pauses")
    with open_remote(running.cluster.client, ("default", job.id), lambda request: request()) as remote:
        wait_until(lambda: remote.describe().generations, "a stored checkpoint", TIMEOUT, interval=0.5)
    member = next(one for one in job.allocations() if one["Name"].endswith("[1]"))
    running.cluster.client.put(f"/v1/client/allocation/{member['ID']}/signal", {"Signal": "SIGKILL"})
    lines = list(job.wait("complete", TIMEOUT).logs())
    weights = sorted(line.split(" final weights ") for line in lines if "final weights" in line)
    assert weights == [["[rank 0]", weights[0][1]], ["[rank 1]", weights[0][1]]]
    starts = [int(line.split()[-1]) for line in lines if "starts at epoch" in line]
    assert starts[:2] == [0, 0]
    assert starts[2] == starts[3] > 0
    assert not any("working alone" in line for line in job.logs(stderr=True))


def test_lightning_without_num_nodes_is_warned(running, tmp_path):
    (tmp_path / "alone.py").write_text("import lightning; print(lightning.Trainer().world_size)")
    done = cli(running, tmp_path, "run", "-nodes=2", "-memory=2GiB", "alone.py")
    assert sorted(done.stdout.splitlines()) == ["[rank 0] 1", "[rank 1] 1"]
    assert "Lightning needs Trainer(num_nodes=2)" in done.stderr


def test_the_trainer_of_transformers_finds_its_peers(running, tmp_path):
    (tmp_path / "args.py").write_text("import transformers; print(transformers.TrainingArguments().world_size)")
    done = cli(running, tmp_path, "run", "-nodes=2", "-memory=2GiB", "args.py")
    assert sorted(done.stdout.splitlines()) == ["[rank 0] 2", "[rank 1] 2"], done.stderr


def test_jax_finds_its_peers(submit):
    lines = submit("distributed/with_jax.py").wait("complete", TIMEOUT).logs()
    assert sorted(line for line in lines if "processes" in line) == [f"[rank {at}] processes [0, 1]" for at in (0, 1)]


def test_orbax_resumes_without_a_shared_directory(running, submit):
    job = submit(
        "distributed/with_orbax.py", prelude=LONG_EPOCH.replace('("finished epoch", 2)', '("finished step", 3)')
    )
    for rank in (0, 1):
        await_line(job, f"[rank {rank}] pauses")
    member = next(one for one in job.allocations() if one["Name"].endswith("[1]"))
    running.cluster.client.put(f"/v1/allocation/{member['ID']}/stop")
    lines = list(job.wait("complete", TIMEOUT).logs())
    assert [line.split()[-1] for line in lines if "starts at" in line] == ["0", "0", "3", "3"]
    assert sorted(line for line in lines if "final" in line) == [
        f"[rank {rank}] final weights [0.0, 64.0, 128.0, 192.0]" for rank in (0, 1)
    ]


def test_ray_data_waits_for_the_quota_that_ray_tune_holds(running, submit, tmp_path):
    (tmp_path / "team.hcl").write_text('name = "team"\nlimit {\n  region_limit {\n    memory = "8GiB"\n  }\n}\n')
    assert cli(running, tmp_path, "quota", "apply", "team.hcl").returncode == 0
    assert cli(running, tmp_path, "namespace", "apply", "-quota", "team", "team").returncode == 0
    search = submit("private_ray/search.py", "-namespace=team").wait("running", TIMEOUT)
    transform = submit("private_ray/transform.py", "-namespace=team")
    wait_until(lambda: "quota" in cli(running, tmp_path, "queue", "-namespace=team").stdout, "the wait for quota")
    assert transform.allocations() == []
    assert "best x: 3" in search.wait("complete", TIMEOUT).logs()
    assert f"sum: {sum(one * one for one in range(1000))}" in transform.wait("complete", TIMEOUT).logs()
