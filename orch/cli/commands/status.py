"""`status`: list jobs, or look up any object by ID prefix."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, load, switch
from orch.cli.display.problems import graded_problems
from orch.cli.failure import Failure
from orch.cli.flags import parse
from orch.cli.lookup import collected_job, find_job, is_name
from orch.sdk.client import api

KINDS: Final = {
    "jobs": "job status",
    "allocs": "alloc status",
    "nodes": "node status",
    "evals": "eval status",
    "deployment": "deployment status",
    "volumes": "volume status",
    "host_volumes": "volume status",
    "plugins": "plugin status",
    "namespaces": "namespace status",
}
"""Search context to the command that shows an object of that type."""


@command(
    "[options] <identifier>",
    switch("short", "Print only the object's summary."),
    JSON,
    TEMPLATE,
    VERBOSE,
    takes=(0, 1),
)
def status(call: Call) -> int | None:
    """List jobs, or look up any object by ID prefix.

    The ID may belong to a job, allocation, node, evaluation, deployment, volume, CSI plugin or namespace, and a run
    may be given by its name. The list is that of `ls`, after the state of the cluster and what needs attention.
    For a job, -json prints the record of `ls -json`; `job status -json` has Nomad's form.
    """
    if not call.args:
        problems = graded_problems(call)
        for problem in problems:
            call.warn(call.colour(problem.text, "31" if problem.is_critical else "33"))
        if not (_uses_plain_words(call) and _show_summary(call)):
            from orch.cli.commands.job.status import show_list

            show_list(call)
        return 1 if any(problem.is_outage for problem in problems) else None
    wanted = call.args[0]
    if is_name(wanted):
        return _show(call, "alloc status", (wanted,))
    with call.trying("Error: cannot search for " + repr(wanted)):
        found = call.send(api.put_search({"Prefix": wanted, "Context": "all"}))
    matches = {kind: ids for kind, ids in (found["Matches"] or {}).items() if ids and kind in KINDS}
    exact = [kind for kind, ids in matches.items() if wanted in ids]
    if call.program != "nomad" and not exact and _is_unclear(matches) and (job_id := _named_job(call, wanted)):
        return _show(call, KINDS["jobs"], (job_id,))
    if not exact and collected_job(call, wanted, takes_prefix=not matches):
        return _show(call, KINDS["jobs"], (wanted,))
    if not matches:
        raise Failure(f'Nothing has an ID that starts with "{wanted}"')
    if len(exact) != 1 and len(matches) > 1:
        listed = "\n".join(f"{kind}: {', '.join(ids)}" for kind, ids in sorted(matches.items()))
        raise Failure(f'Several IDs start with "{wanted}"; type more of the ID\n\n{listed}')
    return _show(call, KINDS[(exact or list(matches))[0]], (wanted,))


def _uses_plain_words(call: Call) -> bool:
    return call.program != "nomad" and not (call.on("json") or call.text("t"))


def _show_summary(call: Call) -> bool:
    """False if the token's permissions allow only the list of `job status`."""
    from orch.cli.display import attention, job_listing
    from orch.cli.run_lookup import read_listing

    limits = {"unfinished": job_listing.SHOWN_UNFINISHED, "finished": job_listing.SHOWN_FINISHED}
    if (listing := read_listing(call, details=True, **limits)) is None:
        return False
    attention.show_cluster(call, listing.counts, attention.degraded_jobs(call))
    job_listing.show_listing(call, listing, all_of_them=call.command_for("ls -all"))
    call.hint("All jobs in the web UI", "jobs")
    return True


def _is_unclear(matches: Mapping[str, Sequence[str]]) -> bool:
    return sum(map(len, matches.values())) != 1


def _named_job(call: Call, word: str) -> str:
    from orch.cli.run_lookup import chosen_job

    job_id = chosen_job(call, word)
    return "" if job_id == word else job_id


def _show(call: Call, name: str, arguments: tuple[str, ...]) -> int | None:
    """Run another command with the same flags."""
    shown = load(name)
    parsed = parse(shown.flags, arguments)
    flags = {**parsed.flags, **call.parsed.flags}
    call.name, call.parsed = name, parsed._replace(flags=flags)
    if name == KINDS["jobs"] and _uses_plain_words(call):
        from orch.cli.commands.job.status import show_job

        show_job(call, arguments[0], is_plain=True)
        return None
    if name == KINDS["jobs"] and call.program != "nomad" and call.on("json"):
        from orch.cli.runs.run_end import record_of

        job_id, call.client.namespace = find_job(call, arguments[0])
        call.prints_data(record_of(call, job_id))
        return None
    return shown.run(call)
