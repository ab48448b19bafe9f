"""`job items`, `job cancel` and `job retry`, and the log of an array's item."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from orch.cli.command import Call, command, option, switch
from orch.cli.display.terminal import one_line
from orch.cli.failure import Failure
from orch.cli.lookup import find_job
from orch.model.util.sizes import plural

if TYPE_CHECKING:
    from orch.sdk.array.item_results import Item
    from orch.sdk.jobs.handle import JobHandle


def _handle(call: Call) -> JobHandle:
    from orch.sdk.jobs.handle import JobHandle

    job_id, call.client.namespace = find_job(call, call.args[0])
    return JobHandle(call.client, job_id)


def reason_of(item: Item) -> str:
    """Why an item has failed, in one line."""
    return one_line(item.error.rpartition("\n")[2])


@command("[options] <job>", switch("failed", "List only the items that have failed."), takes=(1, 1))
def items(call: Call) -> None:
    """List the finished items of an array.

    Each line has the item's index, its exit code, and for a failed item the reason, separated by tabs.
    """
    job = _handle(call)
    for item in job.items():
        if item.error or not call.on("failed"):
            call.say(f"{item.index}\t{item.exit_code}\t{reason_of(item)}".rstrip())
    counts = job.progress()
    if unfinished := counts.running + counts.waiting:
        call.warn(f"{unfinished} of {counts.total} items have not finished")


@command("[options] <job> <items>", takes=(1, 2))
def cancel(call: Call) -> None:
    """Cancel items of an array or calls of a map, such as 7 or 1,3,10-20.

    The items count as failed, and a running item gets the stop signal. `job stop` stops a whole job.
    """
    if len(call.args) < 2:
        raise call.usage_error(
            f"Name the items, such as 7 or 1,3,10-20. `{call.command_for('cancel', call.args[0])}` stops the whole job"
        )
    job = _handle(call)
    if count := len(job.cancel_items(call.args[1])):
        call.say(f'Cancelled {count} {plural(count, "item")} of job "{job.id}"')
    else:
        call.say(f'These items of job "{job.id}" have finished already')


@command("[options] <job>", option("memory", "New memory of each worker, such as 8GiB.", value="size"), takes=(1, 1))
def retry(call: Call) -> None:
    """Run the items of an array or the calls of a map again that have failed or did not finish.

    The command waits until the job has ended, and returns once the retry is queued.
    """
    job = _handle(call)
    counts = job.progress()
    if counts.succeeded < counts.total and job.status() != "dead":
        call.warn(f'Waiting until job "{job.id}" has ended')
    try:
        job.retry_failed(memory=call.text("memory") if call.has("memory") else None)
    except TypeError as error:
        raise Failure(f"Error: {error}") from None
    if job.eval_id:
        call.say(f'Retrying job "{job.id}"; `{call.command_for("job logs -f", job.id)}` follows it')
    else:
        call.say(f'Job "{job.id}" has nothing to retry')


def print_log(call: Call, kinds: Sequence[str]) -> None:
    """For `job logs -item`. Raises: Failure."""
    if other := next((name for name in ("f", "group", "task") if call.has(name)), ""):
        raise call.usage_error(f"-item prints the log of a finished item, so it cannot be combined with -{other}")
    index = call.text("item")
    if not (index.isascii() and index.isdecimal() and len(index) < 20):
        raise Failure(f'invalid value "{index}" for flag -item: expected the index of an item')
    job = _handle(call)
    item = next((item for item in job._item_reader().finished() if item.index == int(index)), None)
    if item is None:
        raise Failure(
            f'Job "{job.id}" has no finished item {index}. '
            f"`{call.command_for('job items', job.id)}` lists the finished "
            f"items. If the item exists and has started, `{call.command_for('job logs', job.id)}` has its lines, "
            f"after [item {index}]"
        )
    for kind in kinds:
        for part in item.output(stderr=kind == "stderr"):
            call.stdout.write_raw(part)
