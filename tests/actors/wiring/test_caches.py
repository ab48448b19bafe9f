"""The leader's orders reach each of a node's caches, and fail only the tasks that they name."""

from types import SimpleNamespace

import pytest

from orch.actors.wiring.caches import TaskCaches


class Cache:
    tree_budget = 8

    def __init__(self, name):
        self.name, self.retired = name, []
        self.retire = self.retired.extend

    def trim(self, now=0):
        return (self.name,)

    report = trim

    def limit_uploads(self, budget):
        return budget - 1

    def mounted(self):
        return (f"mounted {self.name}",)

    def task_directories(self, keys):
        return {f"/{key}" for key in keys}


@pytest.mark.parametrize("has_python", [True, False])
def test_orders_and_reports(has_python):
    packages, uploads, inputs, failed = Cache("packages"), Cache("uploads"), Cache("inputs"), []
    runner = SimpleNamespace(
        running_tasks=lambda: ["greedy", "modest"],
        folders=SimpleNamespace(task="/{}".format),
        state=SimpleNamespace(fail=lambda task, _: failed.append(task)),
    )
    runtime = SimpleNamespace(uploads=uploads, inputs=inputs, runners=lambda: [runner])
    caches = TaskCaches(packages if has_python else None, runtime)
    assert set(caches.trim(0)) == {"uploads", "inputs", "mounted inputs", *["packages"] * has_python}
    assert uploads.tree_bytes == 7
    caches.follow(SimpleNamespace(retire=["old"], fail=["greedy"]))
    assert uploads.retired == inputs.retired == ["old"]
    assert (packages.retired, failed) == ((["old"], ["greedy"]) if has_python else ([], []))
