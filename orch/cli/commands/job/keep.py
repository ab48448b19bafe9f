"""`orch job keep`, and the expiry that `orch job status` shows."""

from __future__ import annotations

from typing import Any

from orch.cli.command import Call, command, switch
from orch.cli.display.render import moment
from orch.cli.lookup import find_job
from orch.model.errors import OrchError
from orch.task.pasting import job_command


@command("[options] <job>", switch("undo", "Let the limits of history apply to the job again."), takes=(1, 1))
def keep(call: Call) -> None:
    """Keep a batch job's files, results and logs until the job is purged.

    Prints what is kept, and names what is already gone. The job counts against the namespace's max_stored_bytes, and
    may still be running.
    """
    job_id, namespace = find_job(call, call.args[0])
    method = "DELETE" if call.on("undo") else "PUT"
    with call.trying("Error: cannot change the job's expiry"):
        call.client.request(method, "/v1/history/keep", None, {"job": job_id, "namespace": namespace})
    if call.on("undo"):
        call.say(f'The limits of history apply to job "{job_id}" again')
        return
    with call.trying("Error: the job is kept, but its parts cannot be listed"):
        expiry: Any = call.client.get("/v1/history/expiry", job=job_id, namespace=namespace).data
    parts = ", ".join(expiry.get("Stored") or ["record"])
    call.say(f'Job "{job_id}" is kept until it is purged, with its {parts}')
    for part in expiry.get("Gone") or ():
        call.say(f"Not kept: {part}")


def expiry_fields(call: Call, job_id: str, namespace: str) -> list[tuple[str, object]]:
    """Nothing for a job without a date, and without permission."""
    try:
        expiry: Any = call.client.get("/v1/history/expiry", job=job_id, namespace=namespace).data
    except OrchError:
        return []
    fields: list[tuple[str, object]] = []
    if not expiry:
        return fields
    if expiry.get("IsKept"):
        fields.append(("Result Expires", "never (kept)"))
    elif time := expiry.get("Time"):
        keeping = job_command("orch job keep", job_id, namespace)
        fields.append(("Result Expires", f"from {moment(time)}; `{keeping}` prevents that"))
    if eviction := expiry.get("Eviction"):
        fields.append(("Evicted", f"{moment(eviction['Time'])}: {eviction['Reason']}"))
    return fields
