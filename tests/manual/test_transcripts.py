"""The output that the manual shows is what the commands print. `transcripts.py` has the format."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

import orch
from tests.support.manual.shell import cluster_shell
from tests.support.manual.transcripts import Reader, Step, matches, on_screen, steps
from tests.support.owner import OWNER
from tests.support.serving import ingresses
from tests.support.threaded_cluster import ThreadedCluster
from tests.support.wait import wait_until

PLAIN = ("quickstart.md", "first-service.md", "checkpoints.md", "slurm.md", "arrays.md", "named-data.md")
"""Pages that need only a cluster."""


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    """A cluster of its own for each page, since `orch status` lists all jobs."""
    with cluster_shell(tmp_path, network_interface="lo", options={"memory_total_mb": "32768"}) as shell:
        yield Reader(shell)


@pytest.mark.slow
@pytest.mark.parametrize("page", PLAIN)
def test_a_page_shows_what_its_commands_print(page: str, reader: Reader) -> None:
    reader.follow(page)


@pytest.mark.slow
def test_the_queue_page(reader: Reader) -> None:
    def submit(name: str, memory: str, priority: int) -> None:
        task = orch.Task("main", orch.raw_exec("/bin/sleep", "600"), cpu=500, memory=memory)
        reader.shell.submit(orch.Job(name, task, type="batch", priority=priority).to_hcl())

    submit("running", "16GiB", 50)
    reader.shell.allocation("running", "running")
    submit("large", "24GiB", 90)
    wait_until(lambda: any(job["ReservedNodes"] for job in reader.shell.client.get("/v1/queue").data), "a reservation")
    submit("small", "12GiB", 10)
    reader.follow("quotas.md")


@pytest.mark.slow
@pytest.mark.extended
def test_the_guide_to_serving(tmp_path: Path) -> None:
    settings = {"network_interface": "lo", "options": {"memory_total_mb": "32768"}, "owner_secret": OWNER}
    with (
        cluster_shell(tmp_path, server_options={"acl_enabled": "1"}, **settings) as shell,
        ingresses(ThreadedCluster("", shell.cluster, shell.loop)),
    ):
        shell.environment["NOMAD_TOKEN"] = OWNER
        Reader(shell).follow("serving.md")


def test_a_block_is_split_into_commands_and_output() -> None:
    block = "$ first \\\n  -flag\nout\n\nmore\n$ second\n"
    assert steps(block) == [Step("first \\\n  -flag", "out\n\nmore\n"), Step("second", "")]
    assert on_screen("1 %\r\x1b[K2 %\r\ndone\r\n") == "2 %\ndone\n"


@pytest.mark.parametrize(
    ("shown", "printed", "is_match"),
    [
        ("train-3f9a2c1ea7d0  running  4s ago\n", "train-0b7d55aaa7d0 running 1m2s ago\n", True),
        ("2030-01-01T10:00:00Z  127.0.0.1:20001\n", "2031-05-06T01:02:03+02:00 10.0.0.1:31000\n", True),
        ("first\n...\nlast\n", "first\nlast\n", True),
        ("first\n...\nSize = ...\n", "first\nsecond\nthird\nSize = 3 KiB\n", True),
        ("train-3f9a2c1ea7d0  running\n", "train-3f9a2c1ea7d0  dead\n", False),
        ("3.000\n", "3.001\n", False),
        ("first\n", "first\nwarning\n", False),
        ("first\n...\nlast\n", "last\nfirst\n", False),
        ("", "anything\n", False),
    ],
)
def test_only_ids_times_and_omissions_may_differ(shown: str, printed: str, is_match: bool) -> None:
    assert matches(shown, printed) == is_match
