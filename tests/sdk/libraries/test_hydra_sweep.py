"""`hydra/launcher=orch` leaves the files and the exit code that Hydra's own launcher leaves."""

import os
import signal
import subprocess
import sys

import pytest

from tests.sdk.programs import write
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

PROJECT = {
    "config.yaml": "rate: 1\nscaled: ${times_ten:${rate}}\nowner: ${oc.env:SWEEP_OWNER,nobody}\n",
    "offset.txt": "5",
    "model.py": "def loss(rate):\n    return 12 // rate\n",
    "train.py": """
import logging
from pathlib import Path

import hydra
from hydra.core.hydra_config import HydraConfig
from omegaconf import OmegaConf

import model

OmegaConf.register_resolver("times_ten", lambda value: 10 * value)


@hydra.main(config_path=".", config_name="config")
def main(config):
    logging.getLogger().info("training at %s", config.rate)
    offset = Path(hydra.utils.to_absolute_path("offset.txt")).read_text()
    result = f"{model.loss(config.rate)} {config.scaled} {offset} {config.owner}"
    Path(HydraConfig.get().runtime.output_dir, "result.txt").write_text(result)


main()
""",
}
WITH_PATHS = {
    "config.yaml": "logs: ${oc.env:PROJECT_ROOT}/logs\nowner: ${oc.env:SWEEP_OWNER}\nfiles: []\n",
    "train.py": """
from pathlib import Path

import hydra


@hydra.main(config_path=".", config_name="config")
def main(config):
    Path(config.logs).mkdir(exist_ok=True)
    texts = "".join(Path(file).read_text() for file in config.files)
    Path(config.logs, "owner.txt").write_text(f"{config.owner} {texts}")


main()
""",
}
WITH_IMPORTS = {
    "registry.py": "MODELS = []",
    "zoo/__init__.py": "",
    "zoo/wide.py": "import registry\nregistry.MODELS.append('wide')",
    "train.py": """
import sys

import hydra

import zoo.wide


@hydra.main(config_path=".", config_name="config")
def main(config):
    print("registered:", hydra.utils.get_object("registry.MODELS"))
    print("a warning", file=sys.stderr)


main()
""",
}
COMPOSING = """
import hydra


@hydra.main(config_path=".", config_name="config")
def main(config):
    with open(hydra.utils.to_absolute_path("config.yaml"), "a") as file:
        file.write("depth: 1")
    print("composed:", hydra.compose("config", ["depth=7"]).depth)


main()
"""
SWEEPER = {
    "rounds-1.dist-info/METADATA": "Name: rounds\nVersion: 1\n",
    "rounds-1.dist-info/entry_points.txt": "[hydra.plugins]\nrounds = rounds:Rounds\n",
    "rounds.py": """
import dataclasses, enum

from hydra._internal.core_plugins.basic_sweeper import BasicSweeper
from hydra.core.config_store import ConfigStore


class Direction(enum.Enum):
    down = 1


class Rounds(BasicSweeper):
    def __init__(self, direction):
        super().__init__(max_batch_size=2)


@dataclasses.dataclass
class Settings:
    _target_: str = "rounds.Rounds"
    direction: Direction = Direction.down


ConfigStore.instance().store(group="hydra/sweeper", name="rounds", node=Settings, provider="rounds")
""",
}
ON_THE_CLUSTER = ("hydra/launcher=orch", "hydra.launcher.cpus=0.1", "+hydra.launcher.memory=300MiB")


@pytest.fixture
def project(tmp_path):
    write(tmp_path / "project", PROJECT)
    return tmp_path / "project"


@pytest.fixture
def multirun(running, project, cache):
    def multirun(*overrides, **variables):
        connection = {"ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}
        command = [sys.executable, "train.py", "--multirun", *overrides]
        environment = os.environ | connection | variables
        return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, timeout=300)

    return multirun


def results(directory):
    return {path.parent.name: path.read_text() for path in directory.rglob("result.txt")}


def names(directory):
    return {path.relative_to(directory) for path in directory.rglob("*")}


@pytest.mark.parametrize(
    "place, chdir", [("sweep", "false"), ("{project}/sweep", "true"), ("{project}/../outside", "false")]
)
def test_the_directories_come_back_as_a_local_multirun_leaves_them(multirun, project, place, chdir):
    place = place.format(project=project)
    sweep = ("rate=2,3", f"hydra.job.chdir={chdir}")
    assert multirun(*sweep, "hydra.sweep.dir=local").returncode == 0
    done = multirun(*sweep, f"hydra.sweep.dir={place}", *ON_THE_CLUSTER)
    assert done.returncode == 0, done.stderr
    assert results(project / place) == {"0": "6 20 5 nobody", "1": "4 30 5 nobody"}
    assert names(project / place) == names(project / "local")
    assert "training at 3" in (project / place / "1/train.log").read_text()
    assert not list(project.glob("multirun*"))


def test_a_failed_job_fails_the_multirun_and_all_directories_come_back(multirun, project):
    done = multirun("rate=0,4", *ON_THE_CLUSTER)
    assert done.returncode == 1
    assert "ZeroDivisionError" in done.stderr
    assert results(project / "multirun") == {"1": "3 40 5 nobody"}
    (log,) = project.glob("multirun/*/*/0/train.log")
    assert "training at 0" in log.read_text()


def test_a_job_reads_the_variables_and_the_paths_of_the_local_multirun(multirun, project):
    write(project, WITH_PATHS)
    variables = {"SWEEP_OWNER": "team-of-the-caller", "PROJECT_ROOT": str(project)}
    done = multirun(*ON_THE_CLUSTER, f"files=[{project}/offset.txt]", **variables)
    assert done.returncode == 0, done.stderr
    assert (project / "logs/owner.txt").read_text() == "team-of-the-caller 5"
    (saved,) = project.glob("multirun/*/*/0/.hydra/config.yaml")
    assert "team-of-the-caller" not in saved.read_text()
    assert multirun(*ON_THE_CLUSTER, "hydra.launcher.env.SWEEP_OWNER=7", **variables).returncode == 0
    assert (project / "logs/owner.txt").read_text() == "7 "


def test_each_job_has_the_directory_that_its_own_values_give(multirun, project):
    done = multirun("rate=2,3", "hydra.sweep.dir=rate-${rate}", *ON_THE_CLUSTER)
    assert done.returncode == 0, done.stderr
    assert results(project / "rate-2") | results(project / "rate-3") == {"0": "6 20 5 nobody", "1": "4 30 5 nobody"}


def test_a_job_has_the_imports_of_its_script_and_prints_to_its_streams(multirun, project):
    write(project, WITH_IMPORTS)
    done = multirun(*ON_THE_CLUSTER)
    assert done.returncode == 0, done.stderr
    assert "registered: ['wide']\n" in done.stdout
    assert "a warning\n" in done.stderr


def test_a_job_composes_further_configs_from_its_copy_of_the_project(multirun, project):
    """The node of this test could read the caller's directory, so only the job's copy has the key."""
    write(project, {"train.py": COMPOSING})
    done = multirun(*ON_THE_CLUSTER, "hydra.job.chdir=true")
    assert done.returncode == 0, done.stderr
    assert "composed: 7\n" in done.stdout


@pytest.mark.parametrize("sweeper", ["basic", "rounds"])
def test_a_node_needs_no_plugin_of_the_caller_and_registers_its_own_once(multirun, project, tmp_path, sweeper):
    write(tmp_path / "site-packages", SWEEPER)
    done = multirun(
        "rate=2,3,4", f"hydra/sweeper={sweeper}", *ON_THE_CLUSTER, PYTHONPATH=str(tmp_path / "site-packages")
    )
    assert done.returncode == 0, done.stderr
    assert results(project / "multirun") == {"0": "6 20 5 nobody", "1": "4 30 5 nobody", "2": "3 40 5 nobody"}
    assert "already registered" not in done.stderr


def test_an_interrupt_stops_the_jobs(running, project, cache):
    write(project, {"model.py": "import time\ndef loss(rate):\n    time.sleep(600)\n"})
    environment = os.environ | {"ORCH_ADDR": running.address, "NOMAD_TOKEN": running.cluster.client.token}
    command = ["env", "--default-signal=INT", sys.executable, "-u", "train.py", "-m", "rate=1,2", *ON_THE_CLUSTER]
    with subprocess.Popen(command, cwd=project, env=environment, stdout=subprocess.PIPE, text=True) as process:
        job = running.cluster.job(next(line for line in process.stdout if "as the run" in line).split()[-1])
        job.wait("running")
        process.send_signal(signal.SIGINT)
    wait_until(lambda: job.state()["State"] == "stopped", "the job's stop")


def test_a_key_that_is_no_setting_is_rejected(multirun):
    done = multirun(*ON_THE_CLUSTER, "hydra.launcher.memroy=1GiB")
    assert done.returncode == 1
    assert "memroy" in done.stderr
    assert "memory" in done.stderr.rpartition("memroy")[2]
