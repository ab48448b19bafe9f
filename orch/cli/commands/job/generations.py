"""`orch job generations`."""

from __future__ import annotations

import msgspec

from orch.cli.command import JSON, TEMPLATE, Call, command
from orch.cli.display.render import moment, short, size, table
from orch.cli.display.terminal import one_line
from orch.cli.lookup import find_job


@command("[options] <job>", JSON, TEMPLATE, takes=(1, 1))
def generations(call: Call) -> None:
    """List the stored generations of a job's checkpoint and outputs, newest first.

    A new attempt, and `orch run -resume`, start from the default generation. `-generation` chooses another
    generation for `orch run -resume` and for `orch job outputs`.
    """
    from orch.sdk.jobs.stored_files import list_generations

    job_id, call.client.namespace = find_job(call, call.args[0])
    listed = list_generations(call.client, (call.client.namespace, job_id))
    if call.prints_data(lambda: msgspec.to_builtins(listed)):
        return
    if not listed:
        call.say(f'Job "{job_id}" has stored no checkpoint and no outputs')
        return
    rows = [
        (
            generation.id,
            moment(generation.time),
            generation.origin,
            size(generation.size),
            short(generation.alloc_id),
            "yes" if generation.is_default else "no",
            one_line(generation.suspicion) or "no",
        )
        for generation in listed
    ]
    call.say(table([("ID", "Stored", "Origin", "Size", "Allocation", "Default", "Suspect"), *rows]))
