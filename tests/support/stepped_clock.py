"""A clock for the running event loop that only the test moves."""

import asyncio


class SteppedClock:
    """Replaces the loop's time. Await nothing but `advance` and finished tasks, because no timer fires by itself."""

    def __init__(self, monkeypatch):
        self.now = 1000.0
        monkeypatch.setattr(asyncio.get_running_loop(), "time", self.read)

    def read(self):
        return self.now

    async def advance(self, seconds=0.0, *, steps=1):
        """Let the tasks run before and after each step."""
        await self._settle()
        for _ in range(steps):
            self.now += seconds / steps
            await self._settle()

    @staticmethod
    async def _settle():
        for _ in range(8):
            await asyncio.sleep(0)
