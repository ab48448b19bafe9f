"""GPUs by model and by namespace, and the holders of the GPUs that a job waits for. A share counts as its fraction.

Sums include every namespace. The namespaces that the caller may not read are added up under an empty name.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, NamedTuple

from orch.core.broker.demand import gpus_of, missing_count
from orch.core.broker.order import waiting_jobs
from orch.core.scheduling.assignment.devices import matches
from orch.core.state.rows.steps import Steps, batches
from orch.core.state.snapshot import Snapshot
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import Job, Task
from orch.model.nodes.fit import device_memory, holders_by_device
from orch.model.nodes.node import DISCONNECTED, DOWN, READY, DeviceGroup, Node
from orch.model.run_data.data_refs import tasks_of
from orch.model.spec.intake.gpus import gpu_requests
from orch.model.tenants.quota import WHOLE, device_amount
from orch.model.util.glob import fits
from orch.server.api.summaries.nodes import accelerators, load_of, occupants
from orch.server.api.summaries.paging import natural
from orch.server.api.summaries.workload import deadline_of

MAX_HOLDERS: Final = 20


class _Card(NamedTuple):
    """One GPU, and who holds it.

    `shares` are the allocations on the card, each with its fraction. Ray holds only whole cards.
    """

    node: Node
    group: DeviceGroup
    id: str
    is_usable: bool
    is_rays: bool
    shares: Sequence[tuple[Allocation, float]]


def _cards(state: Snapshot) -> Steps[list[_Card]]:
    """The cards of all nodes that are up."""
    found: list[_Card] = []
    for batch in batches(Snapshot.nodes(state)):
        for node in batch:
            if (groups := accelerators(node)) and node.status not in (DOWN, DISCONNECTED):
                held, is_ready = holders_by_device(occupants(state, node)), load_of(state, node).status == READY
                for group, card in ((one, item) for one in groups for item in one.instances):
                    size = device_memory(group)
                    shares = [(alloc, device_amount(mb, size) / WHOLE) for alloc, mb in held.get(card.id, ())]
                    is_rays = not shares and card.id in node.ray_devices
                    found.append(_Card(node, group, card.id, is_ready and card.healthy, is_rays, shares))
        yield
    return found


def _model(group: DeviceGroup) -> str:
    return f"{group.vendor} {group.name}"


def _serves(node: Node, group: DeviceGroup, job: Job, task: Task) -> bool:
    """Whether the task could use the device group, apart from the job's constraints on nodes."""
    return (
        job.node_pool in ("", "all", node.node_pool)
        and any(fits(pattern, node.datacenter) for pattern in job.datacenters)
        and any(matches(group, request) for request in gpu_requests(task))
    )


def _rows(key: str, sums: Mapping[str, Mapping[str, float]]) -> list[dict[str, str | float]]:
    names = sorted(sums, key=lambda name: (not name, natural(name)))
    return [{key: name, **{use: round(amount, 3) for use, amount in sums[name].items()}} for name in names]


def gpu_totals(state: Snapshot, readable: Collection[str], idle: Mapping[str, Collection[str]]) -> Steps[Any]:
    """`idle` has the idle device IDs of each node. Demand that several models or none can serve has no model."""
    models: dict[str, dict[str, float]] = defaultdict(lambda: defaultdict(float))
    teams: dict[str, dict[str, float]] = defaultdict(lambda: defaultdict(float))
    kinds: dict[tuple[str, str, str], _Card] = {}
    for card in (yield from _cards(state)):
        model, is_idle = models[_model(card.group)], card.id in idle.get(card.node.id, ())
        kinds[_model(card.group), card.node.node_pool, card.node.datacenter] = card
        taken = min(sum(share for _, share in card.shares) + card.is_rays, 1)
        model["Total"] += 1
        model["Ray" if card.is_rays else "Held"] += taken
        model["Idle"] += taken if is_idle else 0.0
        model["Free" if card.is_usable else "Unavailable"] += 1 - taken
        for alloc, share in card.shares:
            team = teams[alloc.namespace if alloc.namespace in readable else ""]
            team["Held"] += share
            team["Idle"] += share if is_idle else 0.0
    for job, evaluation in (yield from waiting_jobs(state)):
        for group, task in ((one, item) for one in job.task_groups for item in one.tasks):
            if amount := gpus_of(task) * missing_count(job, group, evaluation):
                fitting = {key[0] for key, card in kinds.items() if _serves(card.node, card.group, job, task)}
                models[fitting.pop() if len(fitting) == 1 else ""]["Queued"] += amount
                teams[job.namespace if job.namespace in readable else ""]["Queued"] += amount
        yield
    return {"Models": _rows("Model", models), "Teams": _rows("Namespace", teams), "IdleCards": idle}


def gpu_holders(state: Snapshot, job: Job) -> Steps[dict[str, object]]:
    """Who holds the cards that the job could use: the largest readable jobs, the rest in sum, and Ray by node."""
    tasks = [task for task in tasks_of(job) if gpu_requests(task)]
    jobs: dict[tuple[str, str], list[tuple[Allocation, float]]] = defaultdict(list)
    hidden, rays = 0.0, Counter[tuple[str, str]]()
    for batch in batches((yield from _cards(state)) if tasks else ()):
        for card in batch:
            if (card.shares or card.is_rays) and any(_serves(card.node, card.group, job, task) for task in tasks):
                if card.is_rays:
                    rays[(card.node.id, card.node.name) if state.node(card.node.id) else ("", "")] += 1
                for alloc, share in card.shares:
                    if state.alloc(alloc.id) is None:
                        hidden += share
                    else:
                        jobs[alloc.namespace, alloc.job_id].append((alloc, share))
        yield
    amounts = {key: sum(share for _, share in held) for key, held in jobs.items()}
    largest = sorted(amounts, key=lambda key: (-amounts[key], key))

    def row(key: tuple[str, str]) -> dict[str, str | float]:
        limits = [deadline_of(state, alloc) for alloc, _ in jobs[key]]
        deadline = max(limits) if all(limits) else 0
        return {"Namespace": key[0], "JobID": key[1], "GPUs": amounts[key], "Deadline": deadline}

    return {
        "Jobs": [row(key) for key in largest[:MAX_HOLDERS]],
        "Other": sum(amounts[key] for key in largest[MAX_HOLDERS:]),
        "Hidden": hidden,
        "Ray": [{"NodeID": node[0], "NodeName": node[1], "GPUs": count} for node, count in rays.most_common()],
    }
