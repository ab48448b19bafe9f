"""Each kind of run ends with the undisturbed files after drains, and a gang's ranks cannot hide each other's files."""

import inspect
import textwrap

import pytest

import orch
from orch.model.errors import OrchError
from tests.support.arrays import files
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow
TIMEOUT = 120
DRAINS = 2


def program(saves):
    """Each attempt appends a row to each file, and all attempts but the last wait for a stop."""

    def work():
        import os
        import signal
        import sys
        import time
        from pathlib import Path

        rank = os.environ.get("RANK", "0")
        saved = Path(os.environ["ORCH_CHECKPOINT_DIR"], f"step-{rank}")
        step = int(saved.read_text()) if saved.exists() else 0

        def save(*_):
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
            if saves:
                saved.write_text(str(step + 1))
            sys.exit(0)

        for directory in ("out", "../results", "../home"):
            Path(directory).mkdir(exist_ok=True)
            with Path(directory, f"rows-{rank}").open("a") as file:
                file.write(str(step))
        signal.signal(signal.SIGTERM, save)
        Path(f"/data/{os.environ['NOMAD_JOB_ID']}.{os.environ['NOMAD_ALLOC_ID']}").touch()
        while not Path(f"/data/go-{os.environ['NOMAD_JOB_ID']}").exists():
            time.sleep(0.05)

    return work


def submit(kind, work, directory, settings):
    settings = {**settings, "working_dir": directory, "cpu": 100, "memory": 200, "volumes": ["data:/data"]}
    if kind == "function":
        return orch.function(work, **settings).submit()
    source = textwrap.dedent(inspect.getsource(work))
    (directory / "main.py").write_text(f"saves = {work.__closure__[0].cell_contents}\n{source}\nwork()\n")
    return orch.run_script(directory / "main.py", **settings, **{"gang": {"nodes": 2}, "array": {"array": "0"}}[kind])


def drain_twice(cluster, job, volume, ranks):
    """A gang moves as a whole if one of its nodes is drained."""
    client = cluster.client

    def live():
        allocs = client.get(f"/v1/job/{job.id}/allocations").data
        return [alloc for alloc in allocs if alloc["ClientStatus"] in ("pending", "running")]

    for attempt in range(1, DRAINS + 2):
        wait_until(lambda attempt=attempt: len(list(volume.glob(f"{job.id}.*"))) == attempt * ranks, TIMEOUT)
        if attempt <= DRAINS:
            victim = live()[0]
            client.put(f"/v1/node/{victim['NodeID']}/drain", {"DrainSpec": {"Deadline": -1}})
            wait_until(lambda victim=victim: all(alloc["ID"] != victim["ID"] for alloc in live()), TIMEOUT)
            client.put(f"/v1/node/{victim['NodeID']}/drain", {"MarkEligible": True})
    (volume / f"go-{job.id}").touch()


@pytest.mark.parametrize(
    ("kind", "saves", "outputs"),
    [
        ("gang", True, []),
        ("gang", True, ["out"]),
        ("gang", False, []),
        ("array", True, ["out"]),
        pytest.param("array", False, [], marks=pytest.mark.extended),
        pytest.param("function", True, [], marks=pytest.mark.extended),
    ],
)
def test_the_files_after_two_drains(two_nodes, volume, tmp_path, kind, saves, outputs):
    (project := tmp_path / "project").mkdir()
    ranks = 2 if kind == "gang" else 1
    job = submit(kind, program(saves), project, {"cluster": two_nodes.cluster, "outputs": outputs})
    drain_twice(two_nodes.cluster, job, volume, ranks)
    job.wait("complete", TIMEOUT)
    places = ("out", "parent/results", "home")
    job.download(tmp_path / "results", paths=places)
    names = (f"{place}/rows-{rank}" for place in places for rank in range(ranks))
    assert files(tmp_path / "results") == dict.fromkeys(names, b"012" if saves else b"0")


def test_ranks_that_write_different_contents_above_the_upload_fail_the_run(two_nodes, tmp_path):
    settings = {"cluster": two_nodes.cluster, "working_dir": tmp_path, "cpu": 100, "memory": 200}
    job = orch.run_command("sh", "-c", "echo $NOMAD_ALLOC_INDEX > ../model", nodes=2, **settings)
    with pytest.raises(OrchError, match=r"different contents to \S*model"):
        job.wait("complete", TIMEOUT)


def test_with_a_declared_output_each_ranks_version_of_another_file_is_kept(two_nodes, tmp_path):
    settings = {"cluster": two_nodes.cluster, "working_dir": tmp_path, "cpu": 100, "memory": 200}
    script = "touch score same; printf $NOMAD_ALLOC_INDEX > log.txt"
    job = orch.run_command("sh", "-c", script, nodes=2, outputs=["score"], **settings).wait("complete", TIMEOUT)
    job.download(tmp_path / "results", paths=["."])
    assert files(tmp_path / "results") == {"score": b"", "same": b"", "log.txt": b"0", "log.rank-1.txt": b"1"}
