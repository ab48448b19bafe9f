"""States that hold one job with given records, for the pure functions that say what became of a job."""

from orch.core.job_state.state import job_state
from orch.core.job_state.submissions import Submission
from orch.core.state.store import StateStore

NOW = 10**18


def view_of(*versions, allocs=(), evals=(), deployments=()):
    """The last of the `versions` is the present job."""
    newest_first = versions[::-1]
    tables = {
        "jobs": newest_first[:1],
        "job_version": (newest_first,),
        "allocs": tuple(allocs),
        "evals": tuple(evals),
        "deployment": tuple(deployments),
    }
    return StateStore.restore(1000, dict.fromkeys(tables, 1000), tables).lasting()


def state_of(*versions, submitted=None, **records):
    """The `JobState` of the last version. `submitted` is the version that a program waits for."""
    submission = None if submitted is None else Submission(submitted.job_modify_index)
    return job_state(view_of(*versions, **records), versions[-1], NOW, submission)
