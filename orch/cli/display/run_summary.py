"""Displays the summary that the servers compute for a run."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from orch.cli.command import Call
from orch.cli.display.render import age, go_duration, size
from orch.cli.display.terminal import one_line
from orch.model import responses
from orch.model.errors import OrchError
from orch.model.runs.calls import OutcomePage
from orch.model.runs.summary import Calls, LogEnd, Outputs, Resources, RunLabel, RunSummary, Times

MAX_FILES: Final = 10
GROUPING_SECONDS: Final = 10.0
"""How long the command lets the server read a large map's failures."""
LISTED_COMMAND_LENGTH: Final = 60
COUNTED_JOBS: Final = 50
"""A list counts the items of this many of the newest arrays and maps, since each job needs a request."""
LISTED_HASH_LENGTH: Final = 8


def completed(call: Call, response: object, request: Callable[[], object]) -> RunSummary:
    """The summary of a response. The request is repeated while the server still reads calls. Raises: OrchError."""
    deadline = time.monotonic() + GROUPING_SECONDS
    summary = msgspec.convert(response, RunSummary)
    while _is_reading(summary) and not call.on("short") and time.monotonic() < deadline:
        summary = msgspec.convert(request(), RunSummary)
    return summary


def _is_reading(summary: RunSummary) -> bool:
    return any(part and part.is_reading for part in (summary.calls, summary.outputs))


def _noun(calls: Calls) -> str:
    return "Items" if calls.are_items else "Calls"


def listed_runs(call: Call, jobs: Sequence[responses.JobListStub]) -> dict[tuple[str, str], str]:
    """By namespace and job ID, the start of each run's command line, its commit, and the counts of its items."""
    try:
        labels = msgspec.convert(call.client.get("/v1/runs/labels").data or (), list[RunLabel])
    except OrchError:  # the token may only list jobs
        return {}
    texts = {(label.namespace, label.id): listed_command(label.command, label.commit) for label in labels}
    totals = {(label.namespace, label.id): label.item_count for label in labels}
    newest_first = [(job["Namespace"], job["ID"]) for job in sorted(jobs, key=lambda job: -job["SubmitTime"])]
    for key in list(filter(totals.get, newest_first))[:COUNTED_JOBS]:
        if (counts := call_counts(call, *key)).is_logged:
            texts[key] = (
                f"{texts[key]} ({counts.succeeded} of {totals[key]} items done, {counts.failed} failed)".lstrip()
            )
    return {key: text for key, text in texts.items() if text}


def call_counts(call: Call, namespace: str, job_id: str) -> OutcomePage:
    """Empty for a job without calls, and for a token that may only list jobs."""
    try:
        response = call.client.get("/v1/runs/counts", job=job_id, namespace=namespace)
    except OrchError:
        return OutcomePage()
    return msgspec.convert(response.data, OutcomePage)


def listed_command(command: str, commit: str) -> str:
    """A command line and its commit, shortened for a list."""
    if len(command) > LISTED_COMMAND_LENGTH:
        half = LISTED_COMMAND_LENGTH // 2
        command = f"{command[:half]}...{command[-half:]}"
    full_hash, dash, suffix = commit.partition("-")
    return (f"{command} @{full_hash[:LISTED_HASH_LENGTH]}{dash}{suffix}" if commit else command).strip()


def run_facts(summary: RunSummary) -> list[tuple[str, object]]:
    """The fields that the run has."""
    facts = {"Command": summary.command, "Commit": summary.commit}
    if summary.log:
        facts["Exception"] = summary.log.exception
    if (calls := summary.calls) and (calls.total > 1 or calls.are_items):
        facts[_noun(calls)] = f"{calls.succeeded} of {calls.total} done, {calls.failed} failed"
    if checkpoint := summary.checkpoint:
        facts["Checkpoint"] = f"{age(checkpoint.time)}, {size(checkpoint.size)} in {_files(checkpoint.file_count)}"
    if summary.times:
        facts["Time"] = _times(summary.times)
    if summary.resources:
        facts |= _resource_facts(summary.resources)
    return [(name, one_line(text)) for name, text in facts.items() if text]


def _times(times: Times) -> str:
    parts = {"queued": times.queued, "restoring": times.restoring, "running": times.running, "lost": times.lost}
    text = ", ".join(f"{go_duration(round(ns, -9))} {name}" for name, ns in parts.items())
    return f"{text}, in {times.attempts} attempts" if times.attempts > 1 else text


def _files(count: int) -> str:
    return "1 file" if count == 1 else f"{count} files"


def _mib(amount: float | None) -> str:
    return "" if amount is None else size(amount * 2**20)


def _percent(amount: float | None) -> str:
    return "" if amount is None else f"{amount:.0f}%"


def _used(now: str, peak: str) -> str:
    parts = [f"{figure} {word}" for figure, word in ((now, "now"), (peak, "at peak")) if figure]
    return ", ".join(parts) or "not measured"


def _resource_facts(resources: Resources) -> dict[str, str]:
    now = resources.now
    peak = resources.peak
    scope = f" (highest of {resources.alloc_count} allocations)" if resources.alloc_count > 1 else ""
    memory = _used(_mib(now.memory_mb), _mib(peak.memory_mb))
    if resources.is_out_of_memory and now.memory_mb is None:
        memory = "ran out"
    facts = {"Memory": f"{memory}, of {_mib(resources.memory_mb)} reserved{scope}"}
    if resources.is_gpu_shared:
        scope += " (whole card)"
    if resources.gpus:
        utilization = _used(_percent(now.gpu_percent), _percent(peak.gpu_percent))
        facts["GPU"] = f"{utilization}, of {resources.gpus:g} reserved{scope}"
    if peak.gpu_installed_mb:
        used = _used(_mib(now.gpu_memory_mb), _mib(peak.gpu_memory_mb))
        facts["GPU Memory"] = f"{used}, of {_mib(peak.gpu_installed_mb)}{scope}"
    return facts


def show_sections(call: Call, job_id: str, summary: RunSummary) -> None:
    """Print the failures, the end of the log and the outputs. User text is indented, so it cannot pass for a field."""
    if summary.notes:
        call.say("\n" + "\n".join(map(one_line, summary.notes)))
    if summary.calls and summary.calls.failed:
        _show_failures(call, summary.calls)
    if summary.log:
        _show_log(call, summary.log)
    if summary.outputs:
        _show_outputs(call, job_id, summary.outputs)


def _show_failures(call: Call, calls: Calls) -> None:
    call.title(f"Failed {_noun(calls)}")
    for group in calls.groups:
        items = ", ".join(map(str, group.calls))
        more = f" and {group.count - len(group.calls)} more" if group.count > len(group.calls) else ""
        call.say(f"{group.count:>6}  {one_line(group.exception)}")
        for exception in group.other_exceptions:
            call.say(f"        also {one_line(exception)}")
        call.say(f"        {'item' if group.count == 1 else 'items'} {items}{more}")
    if (rest := calls.failed - sum(group.count for group in calls.groups)) > 0:
        call.say(f"{rest:>6}  {'not read yet: repeat the command' if calls.is_reading else 'other failures'}")


def _show_log(call: Call, log: LogEnd) -> None:
    for kind, lines in (("stdout", log.stdout), ("stderr", log.stderr)):
        if lines:
            call.title(f"End of {kind} ({one_line(log.alloc_name)})")
            call.say("\n".join(f"  {line}" for line in lines))


def _show_outputs(call: Call, job_id: str, outputs: Outputs) -> None:
    call.title("Outputs" if outputs.is_final else f"Outputs (not final, stored {age(outputs.time)})")
    for file in outputs.files[:MAX_FILES]:
        item = "" if file.item is None else f"  (item {file.item})"
        call.say(f"{'link' if file.is_link else size(file.size):>10}  {one_line(file.name)}{item}")
    amount = f"{'at least ' if outputs.is_reading else ''}{_files(outputs.file_count)} ({size(outputs.size)})"
    call.say(f"To download {amount}: {call.command_for('job outputs', job_id)}")
