"""CPython's own tests of `ProcessPoolExecutor`, from Debian's installed test suite, against `orch.Executor`."""

import importlib
import sys
import unittest
from pathlib import Path

import pytest

from orch.sdk import connection

pytestmark = [pytest.mark.slow, pytest.mark.extended]
INSTALLED = Path("/usr/lib/python3.11/test/test_concurrent_futures.py")
"""Of the package libpython3.11-testsuite."""
MODULE = "cpython_futures"
"""The name of a temporary copy, which the workers get like any module of the caller."""
PRIVATE = "reads the private processes or threads of ProcessPoolExecutor"
SHARED = "shares a semaphore, a queue or a manager of multiprocessing with the worker"
NOT_BROKEN = "expects a broken pool; here the call fails alone, with the error of its unpickling"
CANNOT_APPLY = {
    "FailingInitializerTest.test_initializer": SHARED,
    "ProcessPoolShutdownTest.test_context_manager_shutdown": PRIVATE,
    "ProcessPoolShutdownTest.test_del_shutdown": PRIVATE,
    "ProcessPoolShutdownTest.test_processes_terminate": PRIVATE,
    "ProcessPoolShutdownTest.test_shutdown_no_wait": PRIVATE,
    "ProcessPoolExecutorTest.test_idle_process_reuse_multiple": PRIVATE,
    "ProcessPoolExecutorTest.test_idle_process_reuse_one": PRIVATE,
    "ProcessPoolExecutorTest.test_killed_child": PRIVATE,
    "ProcessPoolExecutorTest.test_max_tasks_early_shutdown": "needs max_tasks_per_child",
    "ProcessPoolExecutorTest.test_max_tasks_per_child": "needs max_tasks_per_child",
    "ProcessPoolExecutorTest.test_max_tasks_per_child_defaults_to_spawn_context": "needs max_tasks_per_child",
    "ProcessPoolExecutorTest.test_max_workers_too_large": "is about a limit of Windows",
    "ProcessPoolExecutorTest.test_ressources_gced_in_workers": SHARED,
    "ProcessPoolExecutorTest.test_saturation": SHARED,
    "ExecutorDeadlockTest.test_error_at_task_unpickle": NOT_BROKEN,
    "ExecutorDeadlockTest.test_error_during_result_unpickle_in_result_handler": NOT_BROKEN,
    "ExecutorDeadlockTest.test_exit_at_task_unpickle": NOT_BROKEN,
    "ExecutorDeadlockTest.test_exit_during_result_unpickle_in_result_handler": NOT_BROKEN,
    "ExecutorDeadlockTest.test_shutdown_deadlock_pickle": PRIVATE,
}
ADAPTER = """
import concurrent.futures, orch
class OnCluster(orch.Executor):
    def __init__(self, max_workers=None, mp_context=None, **options):
        super().__init__(max_workers, cpu=100, memory="200MiB", **options)
"""
IN_SUBPROCESS = f"{ADAPTER}concurrent.futures.OnCluster = OnCluster\nimport multiprocessing\n"
SUITES = [
    "InitializerTest",
    "ProcessPoolShutdownTest",
    "WaitTest",
    "AsCompletedTest",
    "ProcessPoolExecutorTest",
    "ExecutorDeadlockTest",
]


@pytest.fixture(scope="module")
def cpython(running, tmp_path_factory):
    if not INSTALLED.exists():
        pytest.skip("libpython3.11-testsuite is not installed")
    directory = tmp_path_factory.mktemp("cpython")
    (directory / f"{MODULE}.py").write_text(INSTALLED.read_text().replace("test.test_concurrent_futures", MODULE))
    environment = {
        "ORCH_ADDR": running.address,
        "ORCH_TOKEN": running.cluster.client.token,
        "PYTHONPATH": str(directory),
    }
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(directory)
        patch.setattr(connection, "chosen", [running.cluster])
        patch.setattr("orch.sdk.cluster.chosen", connection.chosen)
        module = importlib.import_module(MODULE)
        run_python = module.assert_python_ok
        patch.setattr(module, "assert_python_ok", lambda _, code: run_python("-c", IN_SUBPROCESS + code, **environment))
        names = {}
        exec(ADAPTER, names)
        patch.setattr(module.ProcessPoolSpawnMixin, "executor_type", names["OnCluster"])
        yield module
    del sys.modules[MODULE]


def with_a_worker(case):
    """The test cancels its calls sooner than any job can start, and expects that some of them have started."""
    set_up = case.setUp

    def start_worker():
        set_up()
        case.executor.submit(abs, 0).result()

    case.setUp = start_worker


@pytest.mark.parametrize("suite", SUITES)
def test_the_cases_that_apply_to_a_pool_of_processes_pass(cpython, suite):
    kind = getattr(cpython, f"ProcessPoolSpawn{suite}")
    names = unittest.defaultTestLoader.getTestCaseNames(kind)
    excluded = {name.partition(".")[2] for name in CANNOT_APPLY if name.startswith(f"{suite}.")}
    assert excluded <= set(names)
    result = unittest.TestResult()
    for name in sorted(set(names) - excluded):
        case = kind(name)
        if name == "test_cancel_futures":
            with_a_worker(case)
        case.run(result)
    problems = [f"{case}:\n{text}" for case, text in (*result.errors, *result.failures, *result.skipped)]
    assert not problems, "\n".join(problems)
    assert result.testsRun == len(names) - len(excluded)
