"""`job dispatch`, `job periodic force` and `job eval`."""

from __future__ import annotations

import base64
import sys
from pathlib import Path
from urllib.parse import quote

from orch.cli.command import VERBOSE, Call, command, option, switch
from orch.cli.commands.job.stop import DETACH
from orch.cli.display.monitor import monitor
from orch.cli.display.render import pairs, short
from orch.cli.failure import Failure
from orch.cli.lookup import find_job
from orch.sdk.client import api


@command(
    "[options] <parameterized job> [input source]",
    option("meta", "Metadata for the dispatched job. Repeatable.", (), "key=value"),
    option("id-prefix-template", "Text to include in the ID of the dispatched job.", value="text"),
    option("idempotency-token", "Dispatch at most one job with this token, so that a retry is safe.", value="token"),
    option("priority", "Priority of the dispatched job. Default: the parent job's priority.", 0, "n"),
    switch("wait", "Wait until the dispatched job finishes, and exit with the exit code of a failed task."),
    DETACH,
    VERBOSE,
    takes=(1, 2),
)
def dispatch(call: Call) -> int:
    """Launch a parameterized job.

    The optional second argument is the payload: a file, or - for standard input.
    """
    if call.on("detach") and call.on("wait"):
        raise Failure("-detach cannot be combined with -wait")
    job_id, namespace = find_job(call, call.args[0], block="parameterized", fits=lambda job: job["ParameterizedJob"])
    request = {
        "JobID": job_id,
        "Payload": base64.b64encode(_payload(call.args[1])).decode() if len(call.args) > 1 else None,
        "Meta": dict(_pair(one) for one in call.texts("meta")),
        "IdPrefixTemplate": call.text("id-prefix-template"),
        "Priority": call.number("priority"),
    }
    with call.trying("Error: cannot dispatch the job"):
        token = call.text("idempotency-token") or None
        response = call.send(api.put_job_dispatch(job_id, request, namespace=namespace, idempotency_token=token))
    call.client.namespace = namespace
    child, eval_id = response["DispatchedJobID"], response["EvalID"]
    facts = [("Dispatched Job ID", child)]
    facts += [("Evaluation ID", short(eval_id, call.on("verbose")))] if eval_id else []
    call.say(pairs(facts))
    if call.on("detach") or not (eval_id or call.on("wait")):
        return 0
    call.hint("This job in the web UI", f"jobs/{quote(child, safe='')}@{namespace}", end="\n")
    call.say()
    code = monitor(call, eval_id, verbose=call.on("verbose")) if eval_id else 0
    if not call.on("wait"):
        return code
    from orch.cli.commands.job.logs import until_end

    return until_end(call, child, with_logs=False)


def _payload(where: str) -> bytes:
    try:
        return sys.stdin.buffer.read() if where == "-" else Path(where).read_bytes()
    except OSError as error:
        raise Failure(f"Error: cannot read the payload {where}: {error.strerror}") from None


def _pair(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not equals:
        raise Failure(f"Invalid -meta {text!r}: expected key=value")
    return name, value


@command("[options] <job>", DETACH, VERBOSE, takes=(1, 1))
def force(call: Call) -> int:
    """Launch a periodic job now, outside its schedule."""
    job_id, namespace = find_job(
        call, call.args[0], kind="periodic", block="periodic", fits=lambda job: job["Periodic"]
    )
    with call.trying(f'Error: cannot launch the periodic job "{job_id}"'):
        eval_id = call.send(api.put_job_periodic_force(job_id, namespace=namespace))["EvalID"]
    if not eval_id or call.on("detach"):
        call.say("Launched the periodic job")
        if eval_id:
            call.say(f"Evaluation ID: {eval_id}")
        return 0
    return monitor(call, eval_id, verbose=call.on("verbose"))


@command(
    "[options] <job>",
    switch("force-reschedule", "Reschedule failed allocations now, even if their reschedule attempts are used up."),
    DETACH,
    VERBOSE,
    takes=(1, 1),
)
def evaluate(call: Call) -> int:
    """Have the scheduler re-evaluate a job."""
    job_id, namespace = find_job(call, call.args[0])
    request = {"JobID": job_id, "EvalOptions": {"ForceReschedule": call.on("force-reschedule")}}
    with call.trying("Error: cannot evaluate the job"):
        eval_id = call.send(api.put_job_evaluate(job_id, request, namespace=namespace))["EvalID"]
    if call.on("detach"):
        call.say(f"Created eval ID: {short(eval_id, call.on('verbose'))}")
        return 0
    return monitor(call, eval_id, verbose=call.on("verbose"))
