"""`job stacks`."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Final

import msgspec

from orch.cli.command import Call, command, option
from orch.cli.display.terminal import one_line
from orch.cli.failure import Failure
from orch.cli.lookup import find_job
from orch.model.allocs.index import index_in
from orch.model.errors import Forbidden, OrchError
from orch.model.runs.stacks import AllocStacks, odd_ones, report
from orch.sdk.client import api

PARALLEL_READS: Final = 16


@command("[options] <job>", option("task", "Read only this task.", value="name"), takes=(1, 1))
def stacks(call: Call) -> int:
    """Print the Python stacks of a job's running tasks, grouped by equal stacks.

    The nodes read each Python process with py-spy, which does not pause the program. The innermost call is last.
    The command needs the permissions of `alloc exec`, and exits with code 1 if it gets no stack.

    Example:
      $ orch job stacks train
    """
    job_id, call.client.namespace = find_job(call, call.args[0])
    job = call.send(api.get_job(job_id))
    allocs = [one for one in call.send(api.get_job_allocations(job_id)) if one["ClientStatus"] == "running"]
    if not allocs:
        raise Failure(f'Job "{job_id}" has no running allocation. `{call.command_for("job status", job_id)}` says why.')
    is_gang = bool((job.get("Orch") or {}).get("Gang"))
    order = {group["Name"]: place for place, group in enumerate(job["TaskGroups"])}
    indexes = {one["ID"]: index_in(one["Name"], job_id, one["TaskGroup"]) for one in allocs}
    allocs.sort(key=lambda one: (order.get(one["TaskGroup"], len(order)), indexes[one["ID"]], one["ID"]))
    before = {name: sum(group["Count"] for group in job["TaskGroups"][:place]) for name, place in order.items()}
    ranks = [before.get(one["TaskGroup"], 0) + indexes[one["ID"]] for one in allocs]
    is_numbered = (is_gang or len(order) == 1) and len(set(ranks)) == len(ranks)
    with ThreadPoolExecutor(PARALLEL_READS) as pool:
        read = pool.map(lambda one: _read(call, one["ID"], one["NodeName"]), allocs)
        found = dict(zip(ranks if is_numbered else range(len(allocs)), read, strict=True))
    noun = "rank" if is_gang else "allocation"
    if not is_numbered:
        call.say("".join(f"{noun} {at}: {one['ID'][:8]} {one_line(one['Name'])}\n" for at, one in enumerate(allocs)))
    call.say("\n".join(report(found, noun)).rstrip())
    if odd := odd_ones(found, noun):
        call.say(f"\n{odd[0].upper()}{odd[1:]}.")
    return 0 if any(one.threads for one in found.values()) else 1


def _read(call: Call, alloc_id: str, node: str) -> AllocStacks:
    """A node that fails must not hide the stacks of the other nodes."""
    try:
        response = call.client.get(f"/v1/client/allocation/{alloc_id}/stacks", task=call.text("task"))
    except Forbidden as error:
        needs = "`job stacks` needs alloc-exec, and alloc-node-exec for a task without isolation"
        return AllocStacks(problems=(one_line(f"{error} ({needs})" if "Permission" in str(error) else str(error)),))
    except OrchError as error:
        return AllocStacks(problems=(one_line(f"cannot read the stacks on node {node}: {error}"),))
    return msgspec.convert(response.data, AllocStacks)
