"""Inside `orch.joblib_backend`, joblib's loops run on the cluster and give their local results."""

import itertools
import os
import subprocess
import sys
import sysconfig
import time
import types
import warnings
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest
from joblib import Parallel, delayed, effective_n_jobs

import orch
from orch.sdk.libraries.joblib_batches import ExecutorBackend

SMALL = {"cpus": 0.1, "memory": "300MiB"}


@pytest.mark.parametrize("max_workers, n_jobs, expected", [(8, None, 8), (8, -1, 8), (8, 1, 1), (1, -1, 2)])
def test_only_one_job_keeps_a_loop_in_the_process(space, max_workers, n_jobs, expected):
    with orch.joblib_backend(max_workers, cluster=space.cluster):
        assert effective_n_jobs(n_jobs) == expected
    assert effective_n_jobs(None) == 1


def test_quick_calls_travel_in_batches_however_slow_the_round_trip_is(monkeypatch):
    seconds = itertools.count()
    monkeypatch.setattr("joblib.parallel.time", types.SimpleNamespace(time=seconds.__next__, sleep=time.sleep))
    with ThreadPoolExecutor(1) as pool:
        loop = Parallel(-1, backend=ExecutorBackend(pool, 1))
        assert loop(map(delayed(abs), range(5000))) == list(range(5000))
    assert loop.n_dispatched_batches < 200


def test_all_of_orch_imports_without_the_libraries():
    program = "import sys; sys.modules.update(joblib=None, hydra=None); from orch import *; print('imported')"
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "imported\n"


@pytest.mark.slow
def test_loops_run_on_the_cluster_also_after_one_has_raised(running, cache):
    with orch.joblib_backend(1, cluster=running.cluster, **SMALL):
        (job_id,) = Parallel()([delayed(os.getenv)("NOMAD_JOB_ID")])
        with pytest.raises(ZeroDivisionError):
            Parallel()(delayed(divmod)(1, number) for number in range(50))
        assert Parallel()(delayed(pow)(number, 2) for number in range(500)) == [number**2 for number in range(500)]
        assert Parallel(require="sharedmem")([delayed(os.getpid)()]) == [os.getpid()]
    running.cluster.job(job_id).wait("complete", timeout=60)


@pytest.mark.slow
def test_a_failure_ends_the_running_calls_of_its_own_loop_only(running, cache):
    def fail_or_hang(number):
        time.sleep(600 if number else 1)
        raise ZeroDivisionError

    with orch.joblib_backend(2, cluster=running.cluster, **SMALL):
        other_loop = Parallel(return_as="generator", batch_size=1)(delayed(abs)(-number) for number in range(300))
        with pytest.raises(ZeroDivisionError):
            Parallel()(map(delayed(fail_or_hang), range(4)))
        assert list(other_loop) == list(range(300))


@pytest.mark.slow
def test_a_setup_runs_and_its_value_is_not_passed(running, cache):
    def setup():
        os.environ["PREPARED"] = "yes"
        return "a model"

    with orch.joblib_backend(1, cluster=running.cluster, setup=setup, **SMALL):
        assert Parallel()([delayed(os.getenv)("PREPARED")]) == ["yes"]


@pytest.mark.slow
def test_a_warning_filter_may_name_a_package_that_the_node_lacks(running, cache, monkeypatch):
    from sklearn.utils import parallel

    package = types.ModuleType("only_in_the_notebook")
    package.__file__ = f"{sysconfig.get_path('purelib')}/only_in_the_notebook.py"
    package.Provisional = type("Provisional", (Warning,), {"__module__": package.__name__})
    monkeypatch.setitem(sys.modules, package.__name__, package)
    warnings.resetwarnings()  # a filter of the test runner names a module of `tests`, and would send that package
    warnings.simplefilter("ignore", package.Provisional)
    warnings.simplefilter("error", BytesWarning)
    with orch.joblib_backend(1, cluster=running.cluster, **SMALL):
        assert parallel.Parallel()([parallel.delayed(abs)(-1)]) == [1]
        with pytest.raises(BytesWarning):
            parallel.Parallel()([parallel.delayed(warnings.warn)("careful", BytesWarning)])


@pytest.mark.slow
def test_a_write_to_a_memory_map_is_not_lost_silently(running, cache, tmp_path):
    shared = np.memmap(tmp_path / "shared", dtype=int, shape=4, mode="w+")
    with orch.joblib_backend(1, cluster=running.cluster, **SMALL):
        assert Parallel()([delayed(np.sum)(shared)]) == [0]
        for view in (shared, shared[::2]):
            with pytest.raises(ValueError, match="read-only"):
                Parallel()([delayed(np.copyto)(view, 1)])
    shared[0] = 1
    for job in running.cluster.jobs():
        job.wait("complete", timeout=60)
