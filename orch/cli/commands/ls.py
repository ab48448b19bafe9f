"""`ls`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from orch.cli.command import JSON, Call, command, switch
from orch.cli.display.job_listing import SHOWN_FINISHED, SHOWN_UNFINISHED, show_listing
from orch.cli.failure import Failure
from orch.cli.run_lookup import read_listing
from orch.cli.runs.run_end import as_record
from orch.model.runs.listing import JobListing, is_pattern
from orch.sdk.client import api


@command(
    "[options] [<name or pattern>]",
    switch("all", "Also list the older finished jobs."),
    switch("mine", "List only the jobs that you have submitted."),
    JSON,
    takes=(0, 1),
)
def ls(call: Call) -> None:
    """List runs and other jobs: those that are unfinished, and then the newest finished jobs.

    Each row has the job's state, duration, GPUs and command, and why the job has failed or waits. The list has the ten
    newest finished jobs and a count; -all and -json list all jobs.
    """
    word = call.args[0] if call.args else ""
    listing = _read(call, word)
    if word and not listing.jobs and not is_pattern(word):
        listing = _read(call, f"{word}*")
    if call.prints_data(lambda: [as_record(job) for job in listing.jobs]):
        return
    if word and not listing.jobs:
        raise Failure(f'No job matches "{word}"; `{call.program} ls` lists the jobs')
    words = "ls -all -mine" if call.on("mine") else "ls -all"
    show_listing(call, listing, all_of_them=call.command_for(words, *call.args))


def _read(call: Call, word: str) -> JobListing:
    is_short = not (call.on("all") or call.on("json"))
    limits = {"unfinished": SHOWN_UNFINISHED, "finished": SHOWN_FINISHED} if is_short else {}
    read = partial(read_listing, call, match=word or None, mine=call.on("mine"), details=True)
    if (listing := read(**limits)) is not None:
        return _with_later_pages(call, listing, read)
    with call.trying("Error: cannot list the jobs"):
        call.send(api.get_jobs(per_page=1))  # a rejected token gets the usual advice
    raise Failure(f"Error: this list needs the read-job capability; try `{call.program} job status`")


def _with_later_pages(call: Call, first: JobListing, read: Callable[..., JobListing | None]) -> JobListing:
    """A job that is garbage-collected meanwhile is on two pages, and is listed once."""
    jobs, page = {(job.namespace, job.id): job for job in first.jobs}, first
    while page.unread:
        call.warn(f"Reading history: {page.unread:,} to go")
        if (later := read(before=page.before)) is None:
            raise Failure("Error: cannot list the jobs: the token has lost the read-job capability")
        page = later
        for job in page.jobs:
            jobs.setdefault((job.namespace, job.id), job)
    return replace(first, jobs=tuple(jobs.values()))
