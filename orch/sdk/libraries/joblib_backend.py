"""`orch.joblib_backend`. The name exists without joblib, so that `from orch import *` works everywhere."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Unpack

from orch.model.spec.python.run_settings import FunctionSettings
from orch.model.values import DEFAULT_PARALLEL
from orch.sdk.kept_worker.executor import Executor


@contextmanager
def joblib_backend(max_workers: int = DEFAULT_PARALLEL, **settings: Unpack[FunctionSettings]) -> Iterator[Executor]:
    """Inside the block, joblib's loops and scikit-learn's `n_jobs` use the workers of one `orch.Executor`.

    Only `n_jobs=1`, and loops that need shared memory, stay in this process. No call gets the value of `setup`.
    """
    from joblib import parallel_config

    from orch.sdk.libraries.joblib_batches import ExecutorBackend

    initializer = settings.pop("setup", None)
    settings.setdefault("name", "joblib")
    with (
        Executor(max_workers, initializer=initializer, **settings) as pool,
        parallel_config(ExecutorBackend(pool, max_workers), n_jobs=-1),
    ):
        yield pool
