"""Inside `orch.joblib_backend`, joblib's loops run on the cluster and give their local results."""

import os
import subprocess
import sys

import pytest
from joblib import Parallel, delayed, effective_n_jobs

import orch

SMALL = {"cpus": 0.1, "memory": "300MiB"}


@pytest.mark.parametrize("max_workers, n_jobs, expected", [(8, None, 8), (8, -1, 8), (8, 1, 1), (1, -1, 2)])
def test_only_one_job_keeps_a_loop_in_the_process(space, max_workers, n_jobs, expected):
    with orch.joblib_backend(max_workers, cluster=space.cluster):
        assert effective_n_jobs(n_jobs) == expected
    assert effective_n_jobs(None) == 1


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
