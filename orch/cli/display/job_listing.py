"""The table of `orch ls` and `orch status`: unfinished jobs, the newest finished jobs, and a count."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Sequence
from typing import Final

from orch.cli.command import Call
from orch.cli.display.columns import fitted
from orch.cli.display.render import NARROWEST, age, duration, table
from orch.cli.display.run_summary import listed_command
from orch.cli.display.terminal import one_line
from orch.model.runs.listing import JobListing, ListedJob, as_tree

SHOWN_UNFINISHED: Final = 50
SHOWN_FINISHED: Final = 10
MAX_CAUSE_LENGTH: Final = 200
BLANK: Final = "-"
CHILD_MARK: Final = "\\_ "
MAX_INDENTS: Final = 4


def show_listing(call: Call, listing: JobListing, *, all_of_them: str) -> None:
    """`all_of_them` is the command that also lists the jobs that are left out.

    Only the table goes to standard output, so that the reader of `ls | grep` still learns that the list is cut.
    """
    if not listing.jobs:
        call.warn(f"No jobs. `{call.program} run python train.py` starts a run.")
        return
    call.say(job_table(call, listing.jobs))
    if (total := sum(listing.counts.values()) + listing.collected_count) > len(listing.jobs):
        call.warn(f"\nShowing {len(listing.jobs)} of {total} jobs. `{all_of_them}` lists all.")


def job_table(call: Call, jobs: Sequence[ListedJob]) -> str:
    """A cause is too wide for a terminal's row, and goes below the row. A pipe gets one line for each job.

    A child follows its parent. A terminal indents the child; a pipe gets a column, so that each line starts with an ID.
    """
    tree = as_tree(jobs)
    jobs = [job for _, job in tree]
    columns: dict[str, Callable[[ListedJob], str]] = {"ID": lambda job: job.id}
    if any(map(_own_name, jobs)):
        columns["Name"] = _own_name
    if call.namespace == "*":
        columns["Namespace"] = lambda job: job.namespace
    if len({job.owner for job in jobs}) > 1:
        columns["Owner"] = lambda job: job.owner
    columns |= {
        "State": lambda job: job.state,
        "Duration": lambda job: duration(round(job.duration / 10**9)) if job.duration else "",
        "GPUs": lambda job: f"{job.gpus:g}" if job.gpus else "",
        "Submitted": lambda job: age(job.submit_time),
    }
    if any(job.schedule for job in jobs):
        columns["Schedule"] = lambda job: job.schedule
        columns["Next"] = lambda job: age(job.next_launch)
    if not call.is_terminal and any(job.parent_runs for job in jobs):
        columns["Parent"] = lambda job: job.parent_runs[-1] if job.parent_runs else ""
    columns["Command"] = _command
    rows = [list(columns), *([one_line(cell(job)) or BLANK for cell in columns.values()] for job in jobs)]
    causes = [one_line(_cause(job)) for job in jobs]
    if not call.is_terminal and not any(causes):
        return table(rows)
    if not call.is_terminal:
        return table([*row, cause or BLANK] for row, cause in zip(rows, ["Cause", *causes], strict=True))
    for (depth, _), row in zip(tree, rows[1:], strict=True):
        if depth:
            row[0] = "   " * (min(depth, MAX_INDENTS) - 1) + CHILD_MARK + row[0]
    width = max(shutil.get_terminal_size().columns, NARROWEST)
    return "\n".join(fitted(rows, width, empty=BLANK, notes=causes))


def _own_name(job: ListedJob) -> str:
    """A name that the ID does not show."""
    return "" if job.id.startswith(job.name) else job.name


def _command(job: ListedJob) -> str:
    text = listed_command(job.command, job.commit) or ("" if job.is_run else f"({job.type} job)")
    if job.items_done is None:
        return text
    return f"{text} ({job.items_done} of {job.item_count} items done, {job.items_failed} failed)".lstrip()


def _cause(job: ListedJob) -> str:
    cause = " ".join(job.cause.split())
    return cause if len(cause) <= MAX_CAUSE_LENGTH else f"{cause[: MAX_CAUSE_LENGTH - 3]}..."
