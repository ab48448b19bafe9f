"""Each item of an array has exactly one outcome after SIGKILL of a worker and of the leader."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

import orch
from tests.support.arrays import files, worker_in
from tests.support.group import three_servers
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended]

ITEMS = 3000
TIMEOUT = 300
SCRIPT = """
    i=$ORCH_ARRAY_INDEX
    echo "log $i"; echo $i > out.txt
    test $((i % 100)) != 1 || seq 2000 >&2
    for gate in 500 1500 2900; do
        test $i -lt $gate || until test -e ../.orch/open$gate; do touch ../.orch/waits$gate; sleep 0.05; done
    done
    exit $((i % 1000 == 7))
"""


def test_each_item_has_one_outcome_after_a_killed_worker_and_a_killed_leader(tmp_path: Path) -> None:
    (project := tmp_path / "project").mkdir()
    with three_servers(tmp_path / "data") as group:
        leader = wait_until(group.leader, "a leader", timeout=60)
        follower = orch.Cluster(group.clients[leader % 3])
        settings = {"cpu": 100, "memory": "200MiB", "outputs": ["out.txt"], "working_dir": project}
        run = orch.run_command("sh", "-c", SCRIPT, array=range(ITEMS), max_parallel=3, cluster=follower, **settings)

        def pass_gate(gate: int) -> list[Path]:
            """Lets the workers go on once all wait at the gate. Returns their `local` directories."""

            def waiting() -> list[Path]:
                marks = list(group.data.glob(f"*/alloc/*/main/local/.orch/waits{gate}"))
                return [mark.parent for mark in marks] if len(marks) == 3 else []

            directories = wait_until(waiting, f"three workers at item {gate}", timeout=TIMEOUT)
            for directory in directories:
                (directory / f"open{gate}").touch()
            return directories

        def await_outcomes(count: int) -> None:
            wait_until(lambda: run.progress().succeeded > count, f"{count} outcomes", timeout=TIMEOUT)

        victim = worker_in(pass_gate(500)[0].parent / "code")
        await_outcomes(520)
        os.kill(victim, signal.SIGKILL)

        term = group.term()
        server = group.pid(wait_until(group.leader, "a leader", timeout=60))
        pass_gate(1500)
        await_outcomes(1520)
        os.kill(server, signal.SIGKILL)
        pass_gate(2900)

        run.results(TIMEOUT, return_errors=True)
        expected = [(index, int(index % 1000 == 7), f"log {index}\n") for index in range(ITEMS)]
        assert [(item.index, item.exit_code, item.log()) for item in run.items()] == expected
        assert run.items()[1601].log(stderr=True).split() == [str(number) for number in range(1, 2001)]
        run.download(tmp_path / "got", timeout=TIMEOUT)
        assert files(tmp_path / "got") == {f"out.item-{index}.txt": b"%d\n" % index for index in range(ITEMS)}

        logged = []
        page = {"HasMore": True, "Cursor": ""}
        while page.get("HasMore"):
            page = run.client.get("/v1/calls", job=run.id, cursor=page["Cursor"]).data
            logged += [outcome.get("Call", 0) for outcome in page.get("Outcomes", ())]
        assert sorted(logged) == list(range(ITEMS))
        assert sum(alloc["TaskStates"]["main"]["Restarts"] for alloc in run.allocations()) == 1
        wait_until(lambda: all(map(group.is_back, (1, 2, 3))), "all servers", timeout=120)
        assert group.term() > term
