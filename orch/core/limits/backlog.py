"""Decides which namespace's work starts next, in a pool whose work cannot be interrupted and so waits for its turn.

A free place goes to the namespace with the least running work. Nothing can be taken back from a namespace that fills
the pool, so a few *spare* places are only for namespaces within their shares.

Example, with 2 places and 1 spare place: A starts two slow tasks, and its third task waits. B's first task starts at
once, on the spare place. When a task of A ends, the two regular places are still taken, so A's third task waits on.
"""

from __future__ import annotations

from collections import Counter, deque
from typing import final

from orch.model.tenants.shares import admits


@final
class Backlog[T]:
    """Decides which waiting work starts, without any waiting of its own (stateful)."""

    def __init__(self, capacity: int, spare: int) -> None:
        self.capacity = capacity
        self.running: Counter[str] = Counter()
        self.waiting: dict[str, deque[T]] = {}
        """Each namespace's work, oldest first. Among namespaces with equal running work, the first goes next."""
        self._spare = spare

    def add(self, namespace: str, work: T) -> list[T]:
        """Queue work. Returns the work that starts now."""
        self.waiting.setdefault(namespace, deque()).append(work)
        return self._start()

    def finish(self, namespace: str) -> list[T]:
        """Free the place of a namespace's work that has ended. Returns the work that starts now."""
        self.running[namespace] -= 1
        if not self.running[namespace]:
            del self.running[namespace]
        if namespace in self.waiting:
            # The namespace has had its turn, and now comes last among equals.
            self.waiting[namespace] = self.waiting.pop(namespace)
        return self._start()

    def withdraw(self, namespace: str, work: T) -> bool:
        """Remove work from the queue. Returns whether the work was still waiting."""
        if work not in self.waiting.get(namespace, ()):
            return False
        self.waiting[namespace].remove(work)
        if not self.waiting[namespace]:
            del self.waiting[namespace]
        return True

    def _start(self) -> list[T]:
        started = []
        while self.waiting:
            namespace = min(self.waiting, key=self.running.__getitem__)
            if not admits(self.running, namespace, 1, self.capacity, self._spare):
                break
            work = self.waiting[namespace][0]
            self.withdraw(namespace, work)
            self.running[namespace] += 1
            started.append(work)
        return started
