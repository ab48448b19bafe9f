"""Tables that several commands share, with the same columns as Nomad's."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from orch.cli.display.render import age, moment, nanoseconds, pairs, short, table
from orch.model import responses

DEPLOYMENT_OVER: Final = ("successful", "failed", "cancelled", "blocked")
"""The statuses at which a command stops following a deployment."""


def name_list(
    named: Iterable[responses.Namespace | responses.NodePool | responses.QuotaSpec | responses.ACLPolicyListStub],
) -> str:
    """Names and descriptions as a table."""
    return table((("Name", "Description"), *((one["Name"], one["Description"]) for one in named)))


def job_list(
    jobs: Iterable[responses.JobListStub],
    *,
    with_namespace: bool = False,
    with_owner: bool = False,
    health: Sequence[responses.Health] = (),
    sleeping: Collection[tuple[str, str]] = (),
    idle: Collection[tuple[str, str]] = (),
    runs: Mapping[tuple[str, str], str] | None = None,
) -> str:
    """Jobs as a table. `health` is that of the degraded jobs, and `runs` describes runs by namespace and ID."""
    detail_of = job_details(health, sleeping, idle)
    space = ("Namespace",) if with_namespace else ()
    rows: list[tuple[object, ...]] = [("ID", *space, "Type", "Priority", "Status", "Submit Date")]
    if with_owner:
        rows[0] += ("Owner",)
    if runs:
        rows[0] += ("Run",)
    for job in jobs:
        kind = job["Type"] + ("/periodic" if job["Periodic"] else "/parameterized" if job["ParameterizedJob"] else "")
        own = (job["Namespace"],) if with_namespace else ()
        rows.append(
            (job["ID"], *own, kind, job["Priority"], job_status(job, detail_of(job)), moment(job["SubmitTime"]))
        )
        if with_owner:
            rows[-1] += (job.get("Owner", ""),)
        if runs:
            rows[-1] += (runs.get((job["Namespace"], job["ID"]), ""),)
    return table(rows)


def job_details(
    degraded: Sequence[responses.Health], sleeping: Collection[tuple[str, str]], idle: Collection[tuple[str, str]] = ()
) -> Callable[[responses.JobListStub], str]:
    """A function that gives a listed job's outcome, or else whether the job is `degraded`, `sleeping` or `idle`."""
    health = dict.fromkeys(sleeping, "sleeping") | dict.fromkeys(idle, "idle")
    health |= {(one["Namespace"], one["JobID"]): one["Status"] for one in degraded}
    return lambda job: job.get("Outcome") or health.get((job["Namespace"], job["ID"]), "")


def job_status(job: responses.Job | responses.JobListStub, detail: str) -> str:
    """The status of a job, with a `detail` such as its outcome. A stop changes nothing about a job that had ended."""
    if job["Stop"] and detail not in ("complete", "failed"):
        detail = "stopped"
    return f"{job['Status']} ({detail})" if detail else job["Status"]


def alloc_list(
    allocs: Sequence[responses.Allocation | responses.AllocationListStub],
    *,
    verbose: bool = False,
    full_ids: bool = False,
    by_job: bool = False,
) -> str:
    """Allocations as a table. `verbose` adds evaluation IDs, node names, full IDs and exact times.

    `by_job` shows the job in place of the node.
    """
    if not allocs:
        return "There are no allocations"
    head = ("ID", "Eval ID", "Node ID", "Node Name") if verbose else ("ID", "Node ID")
    rows: list[tuple[object, ...]] = [(*head, "Task Group", "Version", "Desired", "Status", "Created", "Modified")]
    for one in allocs:
        ids = (one["ID"], one["EvalID"], one["NodeID"], one["NodeName"]) if verbose else (one["ID"], one["NodeID"])
        times = [(moment if verbose else age)(one[name]) for name in ("CreateTime", "ModifyTime")]
        first = [value if value == one["NodeName"] else short(value, verbose or full_ids) for value in ids]
        rows.append((*first, one["TaskGroup"], _version(one), one["DesiredStatus"], one["ClientStatus"], *times))
    if by_job:
        at, jobs = head.index("Node ID"), ("Job ID", *(one["JobID"] for one in allocs))
        rows = [(*row[:at], job, *row[len(head) :]) for row, job in zip(rows, jobs, strict=True)]
    return table(rows)


def _version(alloc: responses.Allocation | responses.AllocationListStub) -> object:
    if "JobVersion" in alloc:
        return alloc.get("JobVersion")
    job = alloc.get("Job")
    return job["Version"] if job else ""


def deployment_groups(deployment: responses.Deployment) -> str:
    """A deployment's progress by task group. Columns that do not apply are omitted."""
    groups = sorted((deployment["TaskGroups"] or {}).items())
    has_revert = any(state["AutoRevert"] for _, state in groups)
    has_canaries = any(state["DesiredCanaries"] for _, state in groups)
    head = ["Task Group"]
    head += ["Auto Revert"] if has_revert else []
    head += ["Promoted", "Desired", "Canaries"] if has_canaries else ["Desired"]
    rows: list[Sequence[object]] = [[*head, "Placed", "Healthy", "Unhealthy", "Progress Deadline"]]
    for name, state in groups:
        row: list[object] = [name]
        row += [state["AutoRevert"]] if has_revert else []
        if has_canaries:
            row.append(state["Promoted"] if state["DesiredCanaries"] else "N/A")
        row.append(state["DesiredTotal"])
        row += [state["DesiredCanaries"]] if has_canaries else []
        deadline = moment(nanoseconds(state.get("RequireProgressBy"))) or "N/A"
        rows.append([*row, state["PlacedAllocs"], state["HealthyAllocs"], state["UnhealthyAllocs"], deadline])
    return table(rows)


def deployment_text(
    deployment: responses.Deployment, bold: Callable[[str], str] = str, *, verbose: bool = False, is_part: bool = False
) -> str:
    """A deployment and its task groups. `is_part` omits the job, for use inside `job status`."""
    facts: list[tuple[str, object]] = [("ID", short(deployment["ID"], verbose))]
    if not is_part:
        facts += [("Job ID", deployment["JobID"]), ("Job Version", deployment["JobVersion"])]
    facts += [("Status", deployment["Status"]), ("Description", deployment["StatusDescription"])]
    text = pairs(facts)
    return f"{text}\n\n{bold('Deployed')}\n{deployment_groups(deployment)}" if deployment["TaskGroups"] else text


def deployment_list(deployments: Sequence[responses.Deployment], *, verbose: bool = False) -> str:
    """Deployments as a table."""
    if not deployments:
        return "There are no deployments"
    rows: list[tuple[object, ...]] = [("ID", "Job ID", "Job Version", "Status", "Description")]
    rows += [
        (short(one["ID"], verbose), one["JobID"], one["JobVersion"], one["Status"], one["StatusDescription"])
        for one in deployments
    ]
    return table(rows)


def placement_failures(
    failed: Mapping[str, responses.AllocationMetric], indent: str = "  "
) -> Iterator[tuple[str, str]]:
    """For each group that could not be placed: a heading, and the reasons."""
    for group, metrics in sorted(failed.items()):
        count = metrics["CoalescedFailures"] + 1
        noun = "allocation" if count == 1 else "allocations"
        yield f'Group "{group}" has {count} unplaced {noun}:', failure_reasons(metrics, indent)


def failure_reasons(metrics: responses.AllocationMetric, indent: str = "") -> str:
    """The reasons for a placement failure, one per line."""
    reasons: list[str] = []
    if not metrics["NodesEvaluated"]:
        reasons.append("No node is ready and eligible in the job's datacenters and node pool")
    for name, count in _sorted(metrics["NodesAvailable"]):
        if not count:
            reasons.append(f'Datacenter "{name}" has no ready node')
    classes = _sorted(metrics["ClassFiltered"])
    reasons += [f'Filters exclude {_nodes(count)} of class "{name}"' for name, count in classes]
    filtered = _sorted(metrics["ConstraintFiltered"])
    reasons += [f'Constraint "{name}" excludes {_nodes(count)}' for name, count in filtered]
    if metrics["NodesExhausted"]:
        reasons.append(f"Too little free capacity on {_nodes(metrics['NodesExhausted'])}")
    full = _sorted(metrics["ClassExhausted"])
    reasons += [f'Too little free capacity on {_nodes(count)} of class "{name}"' for name, count in full]
    spent = _sorted(metrics["DimensionExhausted"])
    reasons += [f'Resource "{name}" is short on {_nodes(count)}' for name, count in spent]
    reasons += [f'Quota exceeded: "{name}"' for name in metrics.get("QuotaExhausted") or ()]
    return "\n".join(f"{indent}* {reason}" for reason in reasons)


def waiting_for_capacity(eval_id: str) -> str:
    """The line that names the blocked evaluation after placement failures."""
    return f'Evaluation "{eval_id}" will place the rest when capacity is free'


def _nodes(count: int) -> str:
    return "1 node" if count == 1 else f"{count} nodes"


def _sorted(counts: Mapping[str, int] | None) -> list[tuple[str, int]]:
    return sorted((counts or {}).items())


def placement_scores(metrics: responses.AllocationMetric) -> str:
    """The nodes that were ranked, with their scores."""
    ranked = metrics["ScoreMetaData"] or ()
    names = sorted({name for one in ranked for name in one["Scores"] or ()})
    rows: list[list[object]] = [["Node", *names, "final score"]]
    for one in ranked:
        scores = one["Scores"] or {}
        rows.append([one["NodeID"], *(f"{scores.get(name, 0):.3g}" for name in names), f"{one['NormScore']:.3g}"])
    return table(rows)


def has_placement_failures(evaluation: responses.Evaluation) -> str:
    """The "Placement Failures" cell of an evaluation."""
    if evaluation["Status"] == "blocked":
        return "N/A - In Progress"
    return "true" if evaluation.get("FailedTGAllocs") else "false"


def node_list(
    nodes: Sequence[responses.NodeListStub],
    *,
    verbose: bool = False,
    running: Mapping[str, int] | None = None,
    with_os: bool = False,
    with_pool: bool = True,
    gpus: Mapping[str, str] | None = None,
) -> str:
    """Nodes as a table; `running` is the number of running allocations by node, and `gpus` describes their GPUs."""
    head = ["ID", *(["Node Pool"] if with_pool else []), "DC", "Name", "Class"]
    head += ["OS"] if with_os else []
    head += ["Address", "Version"] if verbose else []
    head += ["Drain", "Eligibility", "Status"]
    head += ["GPUs"] if gpus is not None else []
    head += ["Running Allocs"] if running is not None else []
    rows: list[Sequence[object]] = [head]
    for node in nodes:
        row: list[object] = [short(node["ID"], verbose), *([node["NodePool"]] if with_pool else [])]
        row += [node["Datacenter"], node["Name"], node["NodeClass"]]
        row += [(node.get("Attributes") or {}).get("os.name", "")] if with_os else []
        row += [node["Address"], node["Version"]] if verbose else []
        row += [node["Drain"], node["SchedulingEligibility"], node["Status"]]
        row += [gpus.get(node["ID"], "")] if gpus is not None else []
        rows.append(row + ([running[node["ID"]]] if running is not None else []))
    return table(rows)
