"""The guide "Working inside a run", typed by a member on a terminal. Two nodes have a simulated GPU each."""

import re
from dataclasses import replace

import pytest

import orch
from tests.support.manual.examples import example
from tests.support.manual.shell import cluster_shell
from tests.support.marks import needs_isolation
from tests.support.nvml import FakeNvml
from tests.support.openssh import with_own_ssh_config
from tests.support.programs import program
from tests.support.terminal import PROMPT, Terminal
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, needs_isolation]

TRAINING = """import os
from pathlib import Path

print("using", os.environ["NOMAD_ALLOC_ID"], os.environ["NVIDIA_VISIBLE_DEVICES"])
batches = {batches}
loss = 12 / batches
{pause}
Path("out").mkdir(exist_ok=True)
Path("out/loss.txt").write_text(str(loss))
"""


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    """The operator's shell."""
    program("rsync")
    FakeNvml(tmp_path / "nvml", 1).load(monkeypatch)
    settings = {"nodes": 2, "server_options": {"acl_enabled": "1"}, "options": {"network_interface": "lo"}}
    with cluster_shell(tmp_path, **settings) as shell:
        shell.environment["NOMAD_TOKEN"] = shell.client.put("/v1/acl/bootstrap").data["SecretID"]
        yield shell


@pytest.fixture
def join(cluster, tmp_path):
    """Opens the terminal of a new team's member, who has only a context."""
    terminals = []

    def open_terminal(team):
        home = tmp_path / team
        (home / "project").mkdir(parents=True)
        cluster.run(f"orch team create {team} -gpus 1; orch team invite {team} member > {home}/invitation")
        laptop = replace(cluster, directory=home / "project", environment={})
        laptop.environment = with_own_ssh_config({"PATH": cluster.environment["PATH"], "HOME": str(home)})
        terminals.append(Terminal(laptop))
        terminals[-1].type("orch context add ~/invitation")
        return terminals[-1]

    yield open_terminal
    for terminal in terminals:
        terminal.close()


def test_a_member_repairs_a_failed_training_in_its_allocation_and_a_stranger_cannot(cluster, join):
    lines = (line.partition(" #")[0].strip() for line in example("developing.md", "-keep-on-failure").splitlines())
    start, enter, again, configure, fetch, schedule, release = lines
    member, stranger = join("vision"), join("speech")
    team = orch.Client(cluster.client.address, token=cluster.client.token, namespace="vision")

    def is_refused(line):
        """The stranger names the run's namespace, and the command fails for lack of permission."""
        printed = stranger.type(f"! NOMAD_NAMESPACE=vision {line}")
        return re.search(r"may not|[Pp]ermission denied", printed) and "using" not in printed

    for terminal in member, stranger:
        terminal.write("train.py", TRAINING.format(batches=0, pause=""))
    assert is_refused(start)
    printed = member.type(start, 1)
    assert "ZeroDivisionError" in printed, printed
    place = re.search(r"using ([0-9a-f-]{36}) \S+", printed)
    assert re.search(r"train-\w+ .*\bheld\b", member.type("orch ls"))

    assert is_refused(enter)
    member.press(f"{enter}\n")
    member.until(r"\$ $")
    member.press("echo using $NOMAD_ALLOC_ID $NVIDIA_VISIBLE_DEVICES; python train.py; exit 3\n")
    printed = member.until(PROMPT)
    assert printed.count(place[0]) == 2 and "ZeroDivisionError" in printed and printed.endswith("<exit 3>"), printed

    member.write("train.py", TRAINING.format(batches=4, pause="breakpoint()"))
    assert is_refused(again)
    member.press(f"{again}\n")
    assert place[0] in member.until(r"\(Pdb\) $")
    member.press("loss = loss / 2\n")
    member.until(r"\(Pdb\) $")
    member.press("continue\n")
    assert member.until(PROMPT).endswith("<exit 0>")

    for terminal in member, stranger:
        terminal.type(configure)
    assert is_refused(fetch) and not (stranger.directory / "out").exists()
    member.type(fetch)
    assert (member.directory / "out/loss.txt").read_text() == "1.5"

    member.write("train.py", TRAINING.format(batches=4, pause=""))
    assert is_refused(schedule) and is_refused(release)
    member.type(schedule)
    (allocation,) = team.get("/v1/allocations").data
    assert (allocation["ID"], allocation["ClientStatus"]) == (place[1], "running")

    member.type(release)
    member.type("orch job periodic force -detach nightly")
    (launch,) = wait_until(lambda: team.get("/v1/jobs", prefix="nightly/").data)
    downloaded = orch.Cluster(team).job(launch["ID"]).download(member.directory / "night")
    assert {path.name: path.read_text() for path in downloaded}["loss.txt"] == "3.0"
