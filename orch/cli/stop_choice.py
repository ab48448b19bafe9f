"""Chooses the jobs that `cancel` and `stop` stop for names, patterns and -all."""

from __future__ import annotations

from collections.abc import Sequence

from orch.cli.command import Call
from orch.cli.display.job_listing import job_table
from orch.cli.lookup import locate_job
from orch.cli.prompts import confirm
from orch.cli.run_lookup import jobs_to_stop, own_unfinished_runs
from orch.model.runs.listing import ListedJob, is_pattern


def confirmed_jobs(call: Call, words: Sequence[str], *, is_dry_run: bool = False) -> Sequence[ListedJob]:
    """The unfinished jobs that the words and -all select, after the user has seen a choice that is not obvious.

    Every word is looked up first, so that a wrong word stops nothing. Raises: Failure.
    """
    chosen = list(own_unfinished_runs(call)) if call.on("all") else []
    is_obvious = not call.on("all")
    for word in words:
        named = jobs_to_stop(call, word)
        found = named or _by_prefix(call, word)
        is_whole = bool(named) or found[0].id == word
        is_obvious &= is_whole and not is_pattern(word) and sum(not job.is_finished for job in found) < 2
        chosen += found
    jobs = list({(job.namespace, job.id): job for job in chosen if _has_work(job)}.values())
    if not jobs:
        state = f"{chosen[0].id} has already finished ({chosen[0].state})" if len(chosen) == 1 else ""
        call.say(
            f"Nothing to stop: {state or ('these jobs have finished' if chosen else 'you have no unfinished run')}"
        )
        return ()
    if is_dry_run or not is_obvious:
        call.say(job_table(call, jobs))
    amount = "this job" if len(jobs) == 1 else f"these {len(jobs)} jobs"
    if is_dry_run:
        call.say(f"Without -dry-run, the command stops {amount}")
        return ()
    if not is_obvious and not call.on("yes"):
        confirm(call, f"Stop {amount}? [y/N]")
    return jobs


def _has_work(job: ListedJob) -> bool:
    return not job.is_finished or job.unfinished_children > 0


def _by_prefix(call: Call, prefix: str) -> Sequence[ListedJob]:
    """Raises: Failure, with the advice for a missing job."""
    job_id, namespace, _, _ = locate_job(call, prefix)
    listed = [job for job in jobs_to_stop(call, job_id) if (job.namespace, job.id) == (namespace, job_id)]
    return listed or [ListedJob(id=job_id, namespace=namespace, state="unknown", index=0)]
