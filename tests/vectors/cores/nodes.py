"""What becomes of nodes: recorded calls, evaluations and heartbeat intervals."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import count
from random import Random
from typing import Any, Final

from orch.core.state.store import StateStore
from orch.core.watchers import nodes
from orch.core.watchers.heartbeats import HeartbeatPolicy, Heartbeats
from orch.model.allocs.alloc import Allocation, AllocState
from orch.model.command import ApplyPlanResults, EvalUpdate, JobRegister, NodeRegister
from orch.model.command_base import Command
from orch.model.encoding.codec import from_json, to_json
from orch.model.errors import UserError
from orch.model.jobs.job import Job
from orch.model.nodes.node import DrainStrategy, Node
from orch.model.scheduling.evaluation import Evaluation
from orch.model.values import HOUR, SECOND
from tests.support.vectors import Case, cases, check_cases
from tests.vectors.errors import as_recorded

DIFFERS: Final[Mapping[str, str]] = {}
UNFINISHED_SYSBATCH: Final = ("sysbatch-running", "sysbatch-unknown")
"""orch also evaluates these jobs when it loses their node. In Nomad their allocations stay `running` for ever."""

NOW: Final = 946_684_800 * SECOND


def test_node_calls_answer_as_recorded() -> None:
    check_cases(cases("cores", "nodes*.json"), check_calls, DIFFERS)


def test_heartbeat_intervals_and_silence_are_the_recorded_ones() -> None:
    check_cases(cases("cores", "heartbeat*.json"), check_heartbeat, {})


class Cluster:
    """A state to which commands are applied at once."""

    def __init__(self) -> None:
        self.store = StateStore()
        self.ids = count(1)

    def next_id(self) -> str:
        return f"id{next(self.ids)}"

    def apply(self, *commands: Command) -> None:
        for command in commands:
            self.store.apply(self.store.index + 1, command)


def job(
    kind: str, name: str, priority: int, *, datacenter: str = "dc1", stop: bool = False, lost_after: int = 0
) -> Job:
    group: dict[str, Any] = {"Name": "g", "Count": 1, "Tasks": [{"Name": "t"}]}
    if lost_after:
        group["Disconnect"] = {"LostAfter": lost_after}
    return Job.model_validate(
        {
            "ID": name, "Name": name, "Namespace": "default", "Type": kind, "Priority": priority, "Stop": stop,
            "Datacenters": [datacenter], "NodePool": "default", "TaskGroups": [group],
        }
    )  # fmt: skip


def fill(cluster: Cluster, node_id: str) -> None:
    """The jobs that the recording calls its state: one for each type and client status, and four more."""
    priority = count(41)
    for kind in ("service", "batch", "system", "sysbatch"):
        for status in ("running", "complete", "failed", "unknown"):
            name = f"{kind}-{status}"
            lost_after = HOUR if kind == "service" else 0
            cluster.apply(JobRegister(job=job(kind, name, next(priority), lost_after=lost_after), namespace="default"))
            place(cluster, Allocation(
                id=f"alloc-{name}", namespace="default", job_id=name, node_id=node_id, task_group="g",
                desired_status="run", client_status=status,
            ))  # fmt: skip
    for extra in (
        job("system", "sys-other-dc", 50, datacenter="dc9"),
        job("system", "sys-no-alloc", 50),
        job("system", "sys-stopped", 50, stop=True),
        job("sysbatch", "sysbatch-no-alloc", 50),
    ):
        cluster.apply(JobRegister(job=extra, namespace="default"))


def place(cluster: Cluster, alloc: Allocation) -> None:
    found = cluster.store.snapshot().job(alloc.namespace, alloc.job_id)
    cluster.apply(ApplyPlanResults(job=found, allocs_updated=(alloc,)))


def call(cluster: Cluster, step: Case, known_id: str) -> tuple[Command, ...]:
    view, args = cluster.store.snapshot(), step["args"] or {}
    node_id = args.get("NodeID", "")
    timing = {"now": NOW, "ids": cluster.next_id}
    match step["method"]:
        case "Node.Register":
            return nodes.register(view, from_json(args["Node"], Node), **timing)
        case "Node.UpdateStatus":
            return nodes.update_status(view, node_id, args.get("Status", ""), **timing)
        case "Node.UpdateDrain":
            drain = from_json(args["DrainStrategy"], DrainStrategy) if "DrainStrategy" in args else None
            return nodes.update_drain(view, node_id, drain, mark_eligible=args.get("MarkEligible", False), **timing)
        case "Node.UpdateEligibility":
            return nodes.update_eligibility(view, node_id, args.get("Eligibility", ""), **timing)
        case "Node.Evaluate":
            return nodes.evaluate(view, node_id, **timing)
        case "Node.Deregister":
            return nodes.deregister(view, [node_id], **timing)
        case "(heartbeat missed)":
            return nodes.miss_heartbeats(view, [known_id], **timing)
    raise AssertionError(f"a call that this test does not know: {step['method']}")


def check_calls(case: Case) -> str | None:
    cluster = Cluster()
    known_id = next(step["args"]["Node"]["ID"] for step in case["in"]["calls"] if step["method"] == "Node.Register")
    for number, (step, expected) in enumerate(zip(case["in"]["calls"], case["expect"], strict=True), 1):
        before = cluster.store.snapshot().node(known_id)
        error, commands = None, ()
        try:
            commands = call(cluster, step, known_id)
            cluster.apply(*commands)
        except UserError as rejected:
            error = as_recorded(case["id"], expected.get("error"), str(rejected))
        after = cluster.store.snapshot().node(known_id)
        made = [evaluation for command in commands if isinstance(command, EvalUpdate) for evaluation in command.evals]
        if after is None or after.status in ("down", "disconnected"):
            made = [evaluation for evaluation in made if evaluation.job_id not in UNFINISHED_SYSBATCH]
        response = {
            "error": error,
            "evals": sorted((eval_row(evaluation) for evaluation in made), key=lambda row: row["JobID"]),
            "node": None if after is None else node_row(after),
            "new_events": new_events(before, after),
        }
        for part, value in expected.items():
            if response[part] != value:
                return f"call {number} {step['method']}: {part} is {response[part]}, recorded {value}"
        if step["method"] == "Node.Register" and "(state:" in case["what"] and before is None:
            fill(cluster, known_id)
    return None


def eval_row(evaluation: Evaluation) -> dict[str, Any]:
    fields = ("JobID", "Namespace", "NodeID", "Priority", "Status", "TriggeredBy", "Type")
    return {name: value for name, value in to_json(evaluation).items() if name in fields}


def node_row(node: Node) -> dict[str, Any]:
    fields = to_json(node)
    row = {name: fields[name] for name in ("NodePool", "SchedulingEligibility", "Status")}
    if node.drain_strategy is not None:
        row["DrainStrategy"] = {"Deadline": node.drain_strategy.deadline}
    if node.last_drain is not None:
        row["LastDrain"] = {"Status": node.last_drain.status}
    return row


def new_events(before: Node | None, after: Node | None) -> list[dict[str, str]]:
    old = () if before is None else before.events
    new = () if after is None else after.events
    return [{"Message": event.message, "Subsystem": event.subsystem} for event in new[len(old) :]]


def check_heartbeat(case: Case) -> str | None:
    given, expected = case["in"], case["expect"]
    kind = case["id"].partition("-")[0]
    if kind == "ttl":
        policy = HeartbeatPolicy(min_ttl=given["min_heartbeat_ttl"], per_second=given["max_heartbeats_per_second"])
        interval = policy.interval(given["nodes"])
        return None if interval == expected["interval"] else f"{interval}, recorded {expected}"
    if kind == "stagger":
        beats = Heartbeats(rng=Random(3), policy=HeartbeatPolicy(min_ttl=given["interval"]))
        parts = [beats.hear("node", now=0) - given["interval"] for _ in range(given["draws"])]
        in_range = expected["min_inclusive"] <= min(parts) and max(parts) < expected["max_exclusive"]
        return None if in_range else f"from {min(parts)} to {max(parts)}"
    status = silent_status(given)
    return None if status == expected["status_when_silent"] else f"{status}, recorded {expected}"


def silent_status(given: Case) -> str:
    cluster = Cluster()
    node = Node(id="n", datacenter="dc1", name="n", node_pool="default", status=given["node_status"], secret_id="s")
    cluster.apply(NodeRegister(node=node))
    lost_after = given["lost_after"]
    cluster.apply(JobRegister(job=job("service", "j", 50, lost_after=lost_after), namespace="default"))
    if given.get("allocs") != 0:
        unknown = AllocState(value="unknown", time=NOW - given.get("unknown_since", 0))
        states = (unknown,) if "unknown_since" in given else ()
        place(cluster, Allocation(
            id="a", namespace="default", job_id="j", node_id="n", task_group="g",
            client_status=given["client_status"], desired_status=given["desired_status"], alloc_states=states,
        ))  # fmt: skip
    cluster.apply(*nodes.miss_heartbeats(cluster.store.snapshot(), ["n"], now=NOW, ids=cluster.next_id))
    after = cluster.store.snapshot().node("n")
    assert after is not None
    return after.status
