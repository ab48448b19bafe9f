"""Ephemeral disk data migrates with the allocations of a drained node."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.asking import ask
from tests.support.cluster import local_cluster, until

pytestmark = pytest.mark.slow


async def test_data_moves_to_the_next_node_when_its_own_is_drained(tmp_path: Path) -> None:
    script = "date +%s%N >> $NOMAD_ALLOC_DIR/data/runs; trap 'echo bye >> $NOMAD_ALLOC_DIR/data/runs; exit' INT; "
    task = {
        "Name": "main",
        "Driver": "raw_exec",
        "Config": {"command": "/bin/sh", "args": ["-c", f"{script} while :; do sleep 0.05; done"]},
        "Resources": {"CPU": 20, "MemoryMB": 16},
    }
    group = {"Name": "g", "Tasks": [task], "EphemeralDisk": {"Sticky": True, "Migrate": True, "SizeMB": 300}}
    async with local_cluster(tmp_path, nodes=2) as cluster:
        await ask(cluster.server, "job.register", {"Job": {"ID": "db", "Type": "service", "TaskGroups": [group]}})

        def runs() -> dict[str, list[str]]:
            """Return the lines in each running allocation's data file, by node name."""
            found = {}
            for alloc in cluster.server.state().allocs_by_job("default", "db"):
                path = tmp_path / alloc.node_name / "alloc" / alloc.id / "alloc" / "data" / "runs"
                if alloc.client_status == "running" and alloc.desired_status == "run" and path.exists():
                    found[alloc.node_name] = path.read_text().split()
            return found

        await until(lambda: [len(lines) for lines in runs().values()] == [1])
        ((name, [first]),) = runs().items()
        node_id = cluster.nodes[name].client.node_id
        await ask(cluster.server, "node.drain", {"NodeID": node_id, "DrainSpec": {"Deadline": 60_000_000_000}})
        await until(lambda: bool(runs()) and name not in runs() and len(next(iter(runs().values()))) == 3)
        assert next(iter(runs().values()))[:2] == [first, "bye"]
