"""Finds changes by running the scheduler, for jobs that a quota or a reservation holds back.

Free capacity says nothing about those, so each search tries values until the scheduler places the whole group.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import Final

from msgspec import structs

from orch.core.scheduling.explanation.changes import with_devices, with_resources
from orch.core.scheduling.explanation.trial import Scenario, Trials
from orch.model.allocs.alloc import Allocation
from orch.model.jobs.job import BATCH, SYSBATCH, SYSTEM
from orch.model.jobs.resources import Resources
from orch.model.tenants.quota import DEVICE, WHOLE, QuotaStatus, charge_of, held_on, with_more
from orch.model.util.sizes import plural
from orch.model.values import MINUTE

UNITS: Final = ("MHz cpu", "MiB memory", "MiB disk")
LEAST: Final = (1, 10, 10)
"""The smallest valid CPU and memory of a task, and disk of a group."""
MOST_NAMED: Final = 5
UNLIMITED: Final = 1 << 50
SUBMIT_TIME: Final = 2 * MINUTE
"""What a suggested time limit leaves for editing and submitting the job."""

Sizes = Mapping[int, tuple[int, int]]
"""The new and the old amount, by the index of a dimension in `UNITS`."""


def size_text(sizes: Sizes) -> str:
    """The suggestion to ask for less."""
    return "ask for " + ", ".join(f"{new} instead of {old} {UNITS[index]}" for index, (new, old) in sizes.items())


def resized(scenario: Scenario, sizes: Sizes) -> Scenario:
    """The group with smaller totals, which its tasks share in their old proportions."""

    def scaled(amount: int, index: int) -> int:
        return max(amount * sizes[index][0] // sizes[index][1], LEAST[index]) if amount and index in sizes else amount

    def change(one: Resources) -> Resources:
        return one.changed(cpu=scaled(one.cpu, 0), memory_mb=scaled(one.memory_mb, 1))

    disk = scenario.group.ephemeral_disk
    disk = disk and disk.changed(size_mb=scaled(disk.size_mb, 2))
    return with_resources(scenario, change).with_group(lambda group: group.changed(ephemeral_disk=disk))


def with_count(scenario: Scenario, count: int) -> Scenario:
    """The group with another count."""
    return scenario.with_group(lambda group: group.changed(count=count))


def _largest(trials: Trials, low: int, high: int, scenario_at: Callable[[int], Scenario]) -> int:
    """The largest value from `low` and below `high` at which the whole group is placed; 0 if there is none."""
    if low >= high or not trials.places_all(scenario_at(low)):
        return 0
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if trials.places_all(scenario_at(middle)) else (low, middle)
    return low


def smaller_requests(trials: Trials, need: tuple[int, ...]) -> Iterator[str]:
    """Less of one resource, fewer devices, or a lower count."""
    present = trials.present
    for index, old in enumerate(need):

        def scenario_at(new: int, index: int = index, old: int = old) -> Scenario:
            return resized(present, {index: (new, old)})

        if new := _largest(trials, LEAST[index] * (1 if index == 2 else len(present.group.tasks)), old, scenario_at):
            yield size_text({index: (new, old)})
    requests = [one for task in present.group.tasks if task.resources for one in task.resources.devices]
    if len(requests) == 1:
        old = requests[0].count
        if new := _largest(trials, 1, old, lambda count: with_devices(present, lambda one: one.changed(count=count))):
            yield f"ask for {new} instead of {old} devices {requests[0].name}"
    old = 0 if present.job.type in (SYSTEM, SYSBATCH) else present.group.count
    if new := _largest(trials, 1, old, lambda count: with_count(present, count)):
        yield f"run {new} instead of {old}"


def higher_quota(trials: Trials, scenario: Scenario) -> tuple[str, Scenario] | None:
    """The limits that the scenario's placements need, in words and as a scenario; None if the limits suffice."""
    quota = scenario.quota
    if quota is None or not quota.limit:
        return None
    attempt, left = trials.run(replace(scenario, quota=_raised(quota, dict.fromkeys(quota.limit, UNLIMITED))))
    plan, needed = attempt.plan, dict((left or quota).used)
    known = {alloc.id: alloc for alloc in trials.bundle.allocs if not alloc.is_terminal}
    placed = [alloc for here in plan.node_allocation.values() for alloc in here]
    stopped = [alloc for here in plan.node_update.values() for alloc in here]
    gone = [known[alloc.id] for alloc in (*stopped, *placed) if alloc.id in known]
    for sign, allocs in ((1, placed), (-1, gone)):
        for alloc in allocs:
            node = scenario.nodes.get(alloc.node_id) or trials.view.node(alloc.node_id)
            for name, amount in charge_of(quota, alloc.allocated_resources, node).items():
                needed[name] = needed.get(name, 0) + sign * amount
    limits = {name: _whole(name, needed[name]) for name, most in quota.limit.items() if needed.get(name, 0) > most}
    if not limits:
        return None
    words = ", ".join(f"{name} to {_amount(name, amount)}" for name, amount in limits.items())
    return f'in quota "{quota.name}", raise {words} (orch quota apply)', replace(scenario, quota=_raised(quota, limits))


def _whole(name: str, amount: int) -> int:
    return -(-amount // WHOLE) * WHOLE if name.startswith(DEVICE) else amount


def _amount(name: str, amount: int) -> str:
    unit = " MHz" if name == "cpu" else " MiB" if name.startswith("memory") else ""
    return str(amount // WHOLE) if name.startswith(DEVICE) else f"{amount}{unit}"


def _raised(quota: QuotaStatus, limits: Mapping[str, int]) -> QuotaStatus:
    cards = {name: max(most, limits.get(name, 0) // WHOLE) for name, most in quota.card_limit.items()}
    return structs.replace(quota, limit={**quota.limit, **limits}, card_limit=cards)


def jobs_to_stop(trials: Trials) -> str:
    """A few jobs of the namespace whose share of the quota suffices, lowest priority first; empty if there are none.

    Jobs of other namespaces are never named: the caller may not be allowed to see them.
    """
    present, view, quota = trials.present, trials.view, trials.present.quota
    if quota is None:
        return ""
    limits = {text for metric in trials.before.failed.values() for text in metric.quota_exhausted}
    short = [name for name in quota.limit if any(text.startswith(f"{name} exhausted") for text in limits)]
    by_job: dict[str, list[Allocation]] = {}
    for alloc in view.allocs.values():
        if alloc.namespace == present.job.namespace and alloc.job_id != present.job.id and not alloc.is_terminal:
            by_job.setdefault(alloc.job_id, []).append(alloc)

    def held(name: str) -> int:
        charges = (charge_of(quota, one.allocated_resources, view.node(one.node_id)) for one in by_job[name])
        return sum(charge.get(dimension, 0) for charge in charges for dimension in short)

    def rank(name: str) -> tuple[int, int, str]:
        facts = view.job_facts(by_job[name][0])
        return facts.priority if facts else 0, -held(name), name

    def works(names: list[str]) -> bool:
        left, freed = quota, tuple(alloc for name in names for alloc in by_job[name])
        for alloc in freed:
            left = with_more(left, held_on(alloc.allocated_resources, view.node(alloc.node_id)), -1)
        return trials.places_all(replace(present, quota=left, freed=freed))

    chosen = sorted(filter(held, by_job), key=rank)[:MOST_NAMED]
    if not chosen or not works(chosen):
        return ""
    for name in chosen[::-1]:
        if (rest := [one for one in chosen if one != name]) and works(rest):
            chosen = rest
    return f"stop or wait for {plural(len(chosen), 'job')} {', '.join(chosen)}"


def time_limit(trials: Trials) -> str:
    """A `max_run_duration` with which a batch job may backfill; empty if there is none."""
    present, starts = trials.present, [one.start for one in trials.bundle.terms.ahead]
    minutes = (min(starts, default=0) - trials.now - SUBMIT_TIME) // MINUTE
    if minutes <= 0 or present.job.type != BATCH:
        return ""
    limit = minutes * MINUTE
    groups = tuple(one.changed(max_run_duration=limit) for one in present.job.task_groups)
    works = trials.places_all(replace(present, job=present.job.changed(task_groups=groups)))
    return f'set max_run_duration = "{minutes}m" or less in every group, to backfill' if works else ""
