"""`alloc exec`: run a command in a run or in a task, with a terminal or without."""

from __future__ import annotations

from orch.cli.command import Call, command, switch
from orch.cli.exec_session import ESCAPE, has_terminal, run_in
from orch.cli.flags import from_first
from orch.cli.lookup import HEX, even, is_name
from orch.cli.run_lookup import read_listing
from orch.cli.runs.entering import RANK, chosen_task, noting_kill
from orch.cli.task_choice import GROUP, JOB, TASK, chosen_alloc, only_task
from orch.sdk.client import api


@command(
    "[options] <run | allocation> <command> [<args>...]",
    switch("i", "Forward standard input to the command.", default=True),
    switch("t", "Allocate a pseudo-terminal. Default: true if standard input and output are terminals."),
    ESCAPE,
    JOB,
    GROUP,
    TASK,
    RANK,
    takes=(0, 100000),
    forwards=from_first,
)
def execute(call: Call) -> int:
    """Run a command inside a run or a running task.

    In a run, the command has the run's directory, Python, packages, variables and secrets. A run is named by its ID,
    its name or a pattern.

    Exits with the command's exit code. Flags after the run or the allocation belong to the command.
    """
    words = call.args[1:]
    if call.args and not words:
        raise call.usage_error("Name the command to run after the run or the allocation")
    found = chosen_task(call, call.args[0]) if _names_run(call) else None
    if found:
        alloc_id, task = found.alloc_id, call.text("task") or found.task
    elif call.has("rank"):
        raise call.usage_error("-rank chooses among the allocations of a run, so name the run without -job")
    else:
        alloc = chosen_alloc(call)[0]
        alloc_id, task = alloc["ID"], only_task(alloc, call.text("task"))
    with_terminal = call.on("t") if call.has("t") else has_terminal()
    escape = "" if call.text("e") == "none" else call.text("e")
    code = run_in(call, alloc_id, {"task": task, "command": words}, call.on("i"), with_terminal, escape)
    return noting_kill(call, found, code) if found else code


def _names_run(call: Call) -> bool:
    """A word such as `face` may be either. An allocation wins, as in Nomad."""
    if not call.args or call.on("job") or call.program == "nomad" or is_name(call.args[0]):
        return False
    word = call.args[0]
    if len(word) < 2 or not HEX.issuperset(word):
        return True
    if call.optional(api.get_allocations(prefix=even(word), namespace=call.namespace or "*")):
        return False
    listing = read_listing(call, match=word, finished=1)
    return bool(listing and listing.jobs)
