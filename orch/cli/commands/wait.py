"""`wait`."""

from __future__ import annotations

import math
import time
from functools import partial
from typing import Final

from orch.cli.command import Call, command, option, switch
from orch.cli.failure import Failure
from orch.cli.lookup import find_job
from orch.cli.run_lookup import chosen_job, read_listing
from orch.cli.runs.run_end import ending, record_of
from orch.model import responses
from orch.model.errors import Timeout
from orch.model.jobs.state import OWN_FAILURE, Goal, State
from orch.model.lang.durations import parse_duration
from orch.model.runs.listing import is_pattern
from orch.model.values import SECOND
from orch.sdk.jobs.handle import JobHandle
from orch.sdk.launch.regions import in_region

_TEMPLATES: Final = (State.PERIODIC, State.PARAMETERIZED)


@command(
    "[options] [<run or pattern>...]",
    option("timeout", "Give up after this time, such as 30m. The runs continue.", value="duration"),
    switch("json", "Print each run's record, as `ls -json` has it."),
    takes=(0, 100_000),
    failure_code=OWN_FAILURE,
)
def wait(call: Call) -> int:
    """Wait until runs have ended, and exit as `run` would. Without an argument: for your latest run.

    The exit code is that of the first named run that has not succeeded: the program's code, 124 at the run's time
    limit, or 125 for any other end. A failure of this command, such as its -timeout, also gives 125. A pattern stands
    for all of your jobs that match. A held run has ended with its failure. Ctrl-C ends only the wait.
    """
    seconds, began = _timeout_of(call), time.monotonic()
    jobs = {job.id: job for word in call.args or ("",) for job in _named(call, word)}
    codes = []
    for job in jobs.values():
        with call.trying(f'Error: cannot wait for job "{job.id}"'):
            state = _until_end(job, seconds, began)
        code = state["ExitCode"]
        codes.append(OWN_FAILURE if code is None else code)  # a service that has given up has no code
        call.warn(ending(state))
        call.client.namespace, call.client.region = job.namespace, job.client.region
        call.prints_data(partial(record_of, call, job.id))
    return next(filter(None, codes), 0)


def _timeout_of(call: Call) -> float:
    if not call.has("timeout"):
        return math.inf
    try:
        return parse_duration(call.text("timeout")) / SECOND
    except ValueError:
        raise call.usage_error(f"-timeout takes a duration such as 90s or 2h, not {call.text('timeout')!r}") from None


def _named(call: Call, word: str) -> list[JobHandle]:
    """Raises: Failure."""
    if is_pattern(word):
        listing = read_listing(call, match=word, mine=True)
        if listing is None or not listing.jobs:
            raise Failure(f'None of your jobs matches "{word}"; `{call.program} ls` lists the jobs')
        oldest_first = sorted(listing.jobs, key=lambda job: job.index)
        return [JobHandle(call.client, job.id, job.namespace) for job in oldest_first]
    region = call.client.region
    job_id, namespace = find_job(call, chosen_job(call, word))  # this follows an overflow job to its region
    client, call.client.region = in_region(call.client, call.client.region), region
    return [JobHandle(client, job_id, namespace)]


def _until_end(job: JobHandle, seconds: float, began: float) -> responses.JobState:
    """Raises: Failure at the timeout, OrchError."""
    try:
        for state in job._watch(Goal.COMPLETE, seconds, began):
            if state["State"] in _TEMPLATES:
                raise Failure(f'Job "{job.id}" only launches other jobs: wait for one of those')
            if state["IsFinished"]:
                break
    except Timeout as error:
        raise Failure(f"Timed out, and the run continues: {error}") from None
    return state
