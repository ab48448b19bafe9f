"""What needs attention, with the next command to run: the head of `status`, and the problems of `job status`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from orch.cli.command import Call
from orch.cli.display.quarantine import faults_of, summary_of
from orch.cli.display.render import age, short, size, wrapped
from orch.model import responses
from orch.model.run_data.owners import VersionOwner, owner_in
from orch.model.util.sizes import plural
from orch.sdk.client import api
from orch.task.pasting import shell_word

LOST_DATA: Final = {"input": "upload", "generation": "checkpoint or outputs", "resume": "checkpoint", "blob": "results"}
MOST_SHOWN: Final = 5
"""Entries of each kind: degraded jobs, nodes, losses."""
NOTABLE_FALLBACK_BYTES: Final = 64 << 20


class Item(NamedTuple):
    """One problem, and the arguments of the command that tells more."""

    text: str
    command: tuple[str, ...]


def job_health(call: Call, job: responses.Job) -> responses.Health | None:
    """The health of a job that is not dead; None under the name `nomad`, and from a server that derives none."""
    if call.program == "nomad" or job["Status"] == "dead":
        return None
    return call.optional(api.get_health_job(job["ID"], namespace=job["Namespace"]))


def degraded_jobs(call: Call) -> Sequence[responses.Health]:
    """The health of the degraded jobs in the command's namespace."""
    return () if call.program == "nomad" else call.optional(api.get_health_jobs()) or ()


def show_problems(call: Call, health: responses.Health) -> None:
    """Print the section of a degraded job."""
    call.title("Problems")
    _show(call, [_problem(health, one) for one in health["Problems"] or ()], health["ProblemCount"])


def show_cluster(call: Call, counts: Mapping[str, int], degraded: Sequence[responses.Health]) -> None:
    """Print the state of the cluster, as far as the token may read it, and what needs attention.

    `counts` has the jobs by state. The list that follows has the failed jobs with their causes.
    """
    peers, nodes = call.optional(api.get_status_peers()), call.optional(api.get_nodes())
    parts = [f"{len(peers)} {plural(len(peers), 'server')}"] if peers else []
    if nodes is not None:
        parts.append(f"nodes: {_counts(Counter(one['Status'] for one in nodes))}")
    parts.append(f"jobs: {_counts(Counter(counts))}")
    summary = wrapped(f"Cluster  {'; '.join(parts)}", " " * len("Cluster  "))
    call.say(call.bold("Cluster") + summary.removeprefix("Cluster"))
    broken = [one for one in nodes or () if one["Status"] in ("down", "disconnected")]
    faulty = [one for one in nodes or () if one["Status"] != "down" and faults_of(one)]
    history = call.optional(api.get_history_health()) or {}
    run_data = call.optional(api.get_run_data_health()) or {}
    of_store = list(_store_problems(run_data))
    items = [
        *of_store,
        *map(_lost_data, (run_data.get("Losses") or ())[:MOST_SHOWN]),
        *_history(history),
        *(Item(summary_of(one), ("node", "status", short(one["ID"]))) for one in faulty[:MOST_SHOWN]),
        *(
            _problem(one, one["Problems"][0], f"{one['JobID']} is degraded: ")
            for one in degraded[:MOST_SHOWN]
            if one["Problems"]
        ),
        *(
            Item(f"node {one['Name']} is {one['Status']}", ("node", "status", short(one["ID"])))
            for one in broken[:MOST_SHOWN]
        ),
    ]
    if items:
        call.title("Needs attention")
        of_run_data = len(of_store) + run_data.get("LossCount", 0)
        of_history = bool(history.get("FailingSince")) + history.get("LossCount", 0) + history.get("ExpiringCount", 0)
        _show(call, items, len(degraded) + len(broken) + len(faulty) + of_history + of_run_data)
    call.say()


def _counts(counts: Counter[str]) -> str:
    return ", ".join(f"{number} {status}" for status, number in counts.most_common()) or "none"


def _space(namespace: str) -> tuple[str, ...]:
    return () if namespace == "default" else ("-namespace", namespace)


def _problem(health: responses.Health, problem: responses.HealthProblem, prefix: str = "") -> Item:
    space = _space(health["Namespace"])
    if not problem["AllocID"]:
        return Item(prefix + problem["Message"], ("eval", "explain", *space, health["JobID"]))
    alloc = short(problem["AllocID"])
    if problem["Kind"] == "crash loop":
        command: tuple[str, ...] = ("alloc", "logs", *space, "-stderr", alloc, problem["Task"])
    else:
        command = ("alloc", "status", *space, alloc)
    return Item(f"{prefix}{problem['Name']} ({problem['Kind']}): {problem['Message']}", command)


def _history(health: responses.HistoryHealth) -> Iterator[Item]:
    if health.get("FailingSince"):
        waiting = f"{health['PendingJobs']} {plural(health['PendingJobs'], 'job')}"
        text = f"uploads to the archive began to fail {age(health['FailingSince'])}; history of {waiting} is waiting"
        yield Item(f"{text}: {health['Error']}" if health["Error"] else text, ("operator", "api", "/v1/history/health"))
    for loss in (health.get("Losses") or ())[:MOST_SHOWN]:
        command = ("job", "logs", *_space(loss["Namespace"]), loss["JobID"])
        yield Item(f"{loss['JobID']} lost a part of its history {age(loss['Time'])}: {loss['Reason']}", command)
    for result in (health.get("Expiring") or ())[:MOST_SHOWN]:
        command = ("job", "keep", *_space(result["Namespace"]), result["JobID"])
        yield Item(f"the result of {result['JobID']} will be evicted within a day", command)


def _store_problems(health: responses.RunDataHealth) -> Iterator[Item]:
    details = ("operator", "api", "/v1/run-data/health")
    servers = health.get("Servers") or ()
    for server in servers:
        name = f"server {server['ID']}"
        if server["IsFull"]:
            yield Item(f"{name} has no room for run data: free disk space, or purge finished jobs", ("usage",))
        elif server["Error"]:
            yield Item(f"{name} cannot maintain run data: {server['Error']}", details)
        elif server["IsMigrating"]:
            yield Item(f"{name} is converting the run data of an earlier release", details)
        elif server["LackingBytes"]:
            source = "other servers" if len(servers) > 2 else "other servers; one more failure may lose that data"
            yield Item(f"{name} is copying {size(server['LackingBytes'])} of run data from {source}", details)
        if server.get("FallbackBytes", 0) >= NOTABLE_FALLBACK_BYTES:
            yield Item(
                f"{size(server['FallbackBytes'])} of run data took the slower path through {name} in the last hour, "
                "which delays other requests: open run_data.port to all hosts",
                details,
            )


def _lost_data(loss: responses.LostRecord) -> Item:
    owner = loss["JobID"] or f"namespace {loss['Namespace']}"
    kind = "files" if isinstance(owner_in(owner), VersionOwner) else LOST_DATA.get(loss["Kind"], loss["Kind"])
    text = f"{owner} has lost {size(loss['MissingBytes'])} of its {kind}"
    return Item(text, ("operator", "backup", "restore", "-h"))


def _line(call: Call, words: Sequence[str]) -> str:
    return " ".join((call.program, *map(shell_word, words)))


def _show(call: Call, items: Sequence[Item], total: int) -> None:
    for text, command in items:
        call.say(f"{wrapped(' '.join(text.split()))}\n    {_line(call, command)}")
    if total > len(items):
        call.say(f"and {total - len(items)} more")
