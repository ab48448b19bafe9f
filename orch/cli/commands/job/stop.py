"""`job stop` and `job start`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from orch.cli.command import VERBOSE, Call, command, option, switch
from orch.cli.display import regions
from orch.cli.display.monitor import monitor
from orch.cli.failure import Failure
from orch.cli.lookup import find_job, locate_job
from orch.cli.prompts import Declined, confirm
from orch.model.runs.listing import is_run_id
from orch.sdk.client import api

DETACH = switch("detach", "Print the evaluation ID and exit, instead of following the evaluation.")
ALL = switch("all", "Stop all of your unfinished runs, after a confirmation.")


@command(
    "[options] <job>...",
    ALL,
    DETACH,
    switch("purge", "Also delete the job, its versions, and its stored logs and outputs."),
    switch("global", "For a multi-region job: stop the job in every region, not only in this region."),
    switch("no-shutdown-delay", "Skip the shutdown_delay of task groups and tasks."),
    option("eval-priority", "Priority of the evaluation. Default: the job's priority.", 0, "n"),
    switch("yes", "Skip the confirmation prompt that appears unless the arguments are whole job IDs."),
    VERBOSE,
    takes=(0, 100_000),
)
def stop(call: Call) -> int:
    """Stop jobs and their allocations.

    A stopped job stays listed until garbage collection, and `job start` starts it again. `orch stop` also takes the
    names and patterns that `orch cancel` takes.
    """
    if not call.args and not call.on("all"):
        raise call.usage_error(f"Too few arguments. Usage: {call.program} {call.name} [options] <job>...")
    code = 0
    for job_id, namespace in _targets(call):
        request = api.delete_job(
            job_id,
            namespace=namespace,
            purge=call.on("purge"),
            global_=call.on("global"),
            eval_priority=call.number("eval-priority"),
            no_shutdown_delay=call.on("no-shutdown-delay"),
        )
        with call.trying(f'Error: cannot stop job "{job_id}"'):
            response = call.send(request)
        if response.get("Warnings"):
            call.warn(response["Warnings"])
        if _takes_names(call) and not (call.on("detach") or call.on("verbose")) and is_run_id(job_id):
            call.say(f"Stopped {job_id}")
        elif response["EvalID"]:
            code = max(code, follow(call, response["EvalID"]))
        if call.on("global") and not call.on("detach"):
            code = max(code, regions.show_stop(call, job_id, namespace))
    return code


def _takes_names(call: Call) -> bool:
    return call.name == "stop" and call.program != "nomad"


def _targets(call: Call) -> Iterator[tuple[str, str]]:
    """The IDs and namespaces of the jobs to stop. An ID or its prefix comes before a name."""
    if call.on("all"):
        yield from _named(call, call.args)
        return
    for word in call.args:
        try:
            job_id, namespace, _, _ = locate_job(call, word)  # the home region passes the stop on
            if job_id != word and not call.on("yes"):
                confirm(call, f'Stop job "{job_id}"? [y/N]')
        except Declined:
            raise
        except Failure:
            if not (_takes_names(call) and _is_name(call, word)):
                raise
            yield from _named(call, (word,))
        else:
            yield job_id, namespace


def _is_name(call: Call, word: str) -> bool:
    from orch.cli.run_lookup import jobs_to_stop

    return any(job.id != word for job in jobs_to_stop(call, word))


def _named(call: Call, words: Sequence[str]) -> list[tuple[str, str]]:
    from orch.cli.stop_choice import confirmed_jobs

    return [(job.id, job.namespace) for job in confirmed_jobs(call, words)]


def follow(call: Call, eval_id: str) -> int:
    """Monitor an evaluation, or with `-detach` only print its ID."""
    if call.on("detach"):
        call.say(eval_id)
        return 0
    return monitor(call, eval_id, verbose="verbose" in call.parsed.flags and call.on("verbose"))


@command("[options] <job>...", DETACH, VERBOSE, takes=(1, 100_000))
def start(call: Call) -> int:
    """Start stopped jobs again. A multi-region job starts in all of its regions."""
    code, home = 0, call.client.region
    for prefix in call.args:
        call.client.region = home
        job_id, namespace = find_job(call, prefix)
        with call.trying(f'Error: cannot start job "{job_id}"'):
            job = call.send(api.get_job(job_id, namespace=namespace))
            call.client.region = home
            if not job["Stop"]:
                raise Failure(f'Job "{job["Name"]}" is not stopped, so there is nothing to start')
            job["Stop"] = False
            response = call.read(api.put_jobs({"Job": job}, namespace=namespace))
        if regions.spans(job) and not call.on("detach"):
            code = max(code, regions.follow(call, job_id, namespace))
        elif not response["EvalID"]:
            call.say("Job registration successful")
        elif call.on("detach"):
            call.say(f"Job start successful\nEvaluation ID: {response['EvalID']}")
        else:
            code = max(code, follow(call, response["EvalID"]))
    return code
