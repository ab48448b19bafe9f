"""A scheduler that reloads its view of the cluster frees the previous view."""

import weakref

from tests.support.cluster import local_cluster, until


async def test_a_replaced_view_is_freed(tmp_path):
    async with local_cluster(tmp_path, nodes=0, schedulers=1) as cluster:
        (scheduler,) = cluster.schedulers.values()
        await until(lambda: scheduler._view.index)
        scheduler._view.ask_kinds("a cached answer refers to its view", lambda node, view=scheduler._view: view.size)
        previous = weakref.ref(scheduler._view)
        for _ in range(2):  # a call in flight may keep the view through one reload
            await scheduler._load_view()
        assert previous() is None
