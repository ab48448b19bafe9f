"""A node is named by its ID's prefix or by its name, however short that name is."""

import asyncio
from pathlib import Path

from tests.support.cli import Ran, Run
from tests.support.cluster import local_cluster, until


async def test_one_letter_names_a_node_but_is_no_id_prefix(run: Run, tmp_path: Path) -> None:
    async with local_cluster(tmp_path, nodes=0, schedulers=0, http=True) as cluster:
        cluster.start_node("b")
        await until(lambda: list(cluster.server.state().nodes()))
        (node,) = cluster.server.state().nodes()

        async def disable(word: str, program: str = "orch") -> Ran:
            words = ("node", "eligibility", "-disable", "-address", cluster.address, word)
            return await asyncio.to_thread(run, *words, program=program)

        assert node.id in (await disable("b")).out
        assert node.id in (await disable(node.id[:2])).out
        too_short = "Type two or more characters of the ID.\n"
        assert (await disable("c")).err == too_short
        assert (await disable("b", program="nomad")).err == too_short
