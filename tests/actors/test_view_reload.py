"""A scheduler that reloads its view of the cluster frees the previous view."""

import asyncio
import subprocess
import sys
import weakref
from pathlib import Path

from tests.support.cluster import local_cluster, until


def test_a_replaced_view_is_freed(tmp_path):
    """In a process of its own, because the scheduler changes the state of the garbage collector."""
    command = [sys.executable, "-m", "tests.actors.test_view_reload", str(tmp_path)]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, check=False)
    assert done.stdout == "freed\n", done.stderr


async def reload_view(directory):
    async with local_cluster(directory, nodes=0, schedulers=1) as cluster:
        (scheduler,) = cluster.schedulers.values()
        await until(lambda: scheduler._view.index)
        scheduler._view.ask_kinds("a cached answer refers to its view", lambda node, view=scheduler._view: view.size)
        previous = weakref.ref(scheduler._view)
        for _ in range(2):  # a call in flight may keep the view through one reload
            await scheduler._load_view()
        sys.stdout.write("freed\n" if previous() is None else "kept\n")


if __name__ == "__main__":
    asyncio.run(reload_view(Path(sys.argv[1])))
