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
from orch.model.runs.listing import JobListing, ListedJob

SHOWN_UNFINISHED: Final = 50
SHOWN_FINISHED: Final = 10
MAX_CAUSE_LENGTH: Final = 200
BLANK: Final = "-"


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
    """A cause is too wide for a terminal's row, and goes below the row. A pipe gets one line for each job."""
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
        "Command": _command,
    }
    rows = [list(columns), *([one_line(cell(job)) or BLANK for cell in columns.values()] for job in jobs)]
    causes = [one_line(_cause(job)) for job in jobs]
    if not call.is_terminal and not any(causes):
        return table(rows)
    if not call.is_terminal:
        return table([*row, cause or BLANK] for row, cause in zip(rows, ["Cause", *causes], strict=True))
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
