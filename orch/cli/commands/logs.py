"""`logs`: the output of a run or another job."""

from __future__ import annotations

from orch.cli.command import Call, command, option, switch
from orch.cli.commands.job.items import print_log
from orch.cli.commands.job.logs import chosen_kinds, print_logs
from orch.cli.failure import Failure, NoSuchJob
from orch.cli.lookup import HEX, even, find_job, is_name
from orch.cli.run_lookup import chosen_job
from orch.sdk.client import api


@command(
    "[options] [<run>] [<task>]",
    switch("f", "Keep printing new output until the run has finished, and then say how it ended."),
    switch("tail", "Print only the end of each log."),
    option("n", "Print only this many lines at the end of each log. Default with -tail: 10.", 0, "lines"),
    option("c", "Print only this many bytes at the end of each log.", 0, "bytes"),
    switch("stderr", "Print only the standard error."),
    switch("stdout", "Print only the standard output."),
    option("item", "Print only the log of this finished item of an array.", value="index"),
    option("group", "Print only the logs of this task group.", value="name"),
    option("task", "Print only the logs of this task.", value="name"),
    takes=(0, 2),
)
def logs(call: Call) -> None:
    """Print the output of a run or another job, by its ID or name. Without an argument: of your latest run.

    Of several runs with one name, this is your newest run. Lines have a prefix only if the job has several tasks.
    `alloc logs` prints the log of one allocation.
    """
    word = call.args[0] if call.args else ""
    if min(call.number("n"), call.number("c")) < 0:
        raise call.usage_error("-n and -c take a positive number")
    is_tail = call.on("tail") or call.has("n") or call.has("c")
    if call.has("item") and is_tail:
        raise call.usage_error("-item prints the whole log of an item; pipe it into `tail`")
    task = call.text("task") or "".join(call.args[1:])
    try:
        call.parsed = call.parsed._replace(arguments=(chosen_job(call, word),))
        if call.has("item"):
            print_log(call, chosen_kinds(call))
        else:
            print_logs(call, task=task, is_plain=True, is_tail=is_tail)
            if call.on("f"):
                _say_end(call)
    except NoSuchJob:
        if not _is_allocation(call, word):
            raise
        right = call.command_for("alloc logs", word)
        raise Failure(f'"{word}" is an allocation, not a job: use `{right}`') from None


def _say_end(call: Call) -> None:
    """The exit code of `logs` says only whether the logs were read."""
    from orch.cli.runs.run_end import ending

    job_id, namespace = find_job(call, call.args[0])
    state = call.optional(api.get_state_job(job_id, namespace=namespace))
    if state is not None and state["IsFinished"]:
        call.warn(ending(state))


def _is_allocation(call: Call, word: str) -> bool:
    if is_name(word):
        return "." in word
    if len(word) < 2 or not HEX.issuperset(word):
        return False
    return bool(call.optional(api.get_allocations(prefix=even(word), namespace=call.namespace or "*", history=True)))
