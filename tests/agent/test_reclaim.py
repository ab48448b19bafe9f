"""A node agent frees removed allocations without waiting for Python's garbage collector."""

import asyncio
import gc
import weakref

from orch.agent.reclaim import MIN_REMOVED, reclaim
from tests.support.cluster import until


class Runner:
    def __init__(self) -> None:
        self.cycle = self


async def test_removed_runners_are_freed() -> None:
    runners = {str(number): Runner() for number in range(MIN_REMOVED + 1)}
    first = weakref.ref(runners["0"])
    gc.disable()
    task = asyncio.create_task(reclaim(lambda: set(runners), period=0.01))
    try:
        await asyncio.sleep(0)
        for number in range(MIN_REMOVED):
            del runners[str(number)]
        await until(lambda: first() is None)
    finally:
        task.cancel()
        gc.enable()
