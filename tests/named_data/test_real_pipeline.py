"""A member prepares data, fine-tunes distilgpt2 and evaluates it, as three runs that are submitted at once.

orch is installed from its wheel, and runs under `ray start` and `orch up -secure`.
"""

import json
import os
import shutil
import signal
import subprocess
import sys

import pytest

from tests.support import base_model
from tests.support.fresh_hosts import fresh_hosts
from tests.support.manual.examples import example
from tests.support.manual.teams import follow
from tests.support.paths import ROOT
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]

TIMEOUT = 600
INPUTS = "-input base:base -input corpus:data"
FINGERPRINT = "sha256sum model/model.safetensors"


def home(hosts, host):
    return hosts.root / host / "home"


def start_cluster(hosts, host):
    for line in example("teams.md", "ray start").splitlines():
        hosts.run(host, line.removeprefix("a$ ").replace("--head", "--head --include-dashboard=false"))


def api(hosts, host, path):
    return json.loads(hosts.run(host, f"orch operator api '/v1/{path}?namespace=vision'"))


def laptop_bytes(hosts):
    """Sent and received."""
    (link,) = json.loads(hosts.run("laptop", "ip -json -statistics link show eth0"))
    return link["stats64"]["rx"]["bytes"] + link["stats64"]["tx"]["bytes"]


def submit(hosts, step, flags):
    variables = " ".join(f"-env {name}={value}" for name, value in base_model.ENVIRONMENT.items())
    hosts.run("laptop", f"cd project; orch run -detach -memory 4GiB {variables} {flags} pipeline.py {step} > ../id")
    return (home(hosts, "laptop") / "id").read_text().strip()


def put_base_model(hosts):
    (base := home(hosts, "a") / "base").mkdir()
    variables = {**os.environ, "HF_HUB_DISABLE_TELEMETRY": "1"}
    subprocess.run([sys.executable, "-c", base_model.DOWNLOAD], cwd=base, env=variables, check=True)
    hosts.run("a", "orch data put -namespace vision base base")


def run_pipeline(hosts):
    """Returns the ID of the training run."""
    (project := home(hosts, "laptop") / "project").mkdir()
    shutil.copy(ROOT / "tests/cluster/training/pipeline.py", project)
    prepare = submit(hosts, "prepare", "-publish corpus:out")
    train = submit(hosts, "train", f"-after {prepare} {INPUTS} -publish model:out")
    evaluate = submit(hosts, "evaluate", f"-after {train} {INPUTS} -input model:model -publish scores:out")
    hosts.net.isolate("laptop")
    assert "model" not in [name["Ref"] for name in api(hosts, "a", "data")]
    wait = f"import orch; orch.connect().job('{evaluate}', 'vision').wait('complete', {TIMEOUT})"
    hosts.run("a", f'python -c "{wait}"', timeout=TIMEOUT + 60)
    hosts.net.heal()
    assert laptop_bytes(hosts) < 2e6
    return train


def collect_jobs(hosts):
    """Their history goes too, so that only the names keep any data."""
    jobs = [job["ID"] for job in api(hosts, "a", "jobs")]

    def are_collected():
        hosts.run("a", "orch system gc")
        return not api(hosts, "a", "jobs")

    wait_until(are_collected, timeout=120, interval=1)
    for job in jobs:
        hosts.run("a", f"orch job stop -namespace vision -purge {job}")


def replace_cluster(hosts):
    """The new host gets only the backup and the operator's token, as in docs/recovery.md."""
    hosts.run("a", "orch operator backup save backup")
    (home(hosts, "a") / "backup").rename(home(hosts, "new") / "backup")
    token = api(hosts, "a", "acl/token/self")["SecretID"]
    hosts.run("a", "orch down -stop-tasks")
    hosts.net.signal("a", signal.SIGKILL)
    start_cluster(hosts, "new")
    hosts.run("new", "orch operator backup restore backup")
    hosts.run("new", f"ORCH_TOKEN={token} orch up -secure")
    hosts.run("new", "orch team invite vision researcher > invite.orch && scp -rp invite.orch laptop:")
    hosts.run("laptop", "orch context remove vision && orch context add invite.orch")


def test_a_fine_tuned_model_outlasts_its_jobs_and_its_hosts():
    with fresh_hosts("a", "new", "laptop") as hosts:
        hosts.add_all_packages("a")
        start_cluster(hosts, "a")
        follow(hosts, "team create vision")
        hosts.run("laptop", "pip install orch-*.whl && orch context add invite.orch")
        put_base_model(hosts)
        train = run_pipeline(hosts)
        collect_jobs(hosts)
        replace_cluster(hosts)

        (model,) = json.loads(hosts.run("laptop", "orch data show -json model"))["Versions"]
        assert (model["JobID"], model["Owner"]) == (train, "vision/researcher")
        assert model["Inputs"] == ["base@1", "corpus@1"]
        assert model["Size"] > 300e6
        hosts.run("laptop", "orch data get scores")
        scores = json.loads((home(hosts, "laptop") / "scores/scores.json").read_text())
        assert scores["losses"]["model"] < scores["losses"]["base"]
        assert scores["sha256"] in hosts.run("laptop", f"cd project; orch run -input model:model -- {FINGERPRINT}")
        hosts.run("new", "orch down -stop-tasks")
