"""A namespace's `capabilities`, applied to the drivers and networks that a job's tasks really get."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from orch.model.jobs.constraint import Constraint
from orch.model.jobs.job import Job, TaskGroup
from orch.model.lang.quoting import quoted
from orch.model.nodes.isolation import is_isolated, isolation_attribute
from orch.model.spec.faults import Faults
from orch.model.spec.intake.implied import ISOLATED_PYTHON, with_constraint
from orch.model.spec.intake.networks import BRIDGE, HOST, effective_modes, with_own_networks
from orch.model.tenants.security import NamespaceCapabilities


def with_isolated_drivers(group: TaskGroup, rules: NamespaceCapabilities | None) -> TaskGroup:
    """In a namespace that may not use raw_exec, tasks run only on nodes that isolate them.

    The constraints also cover a plugin or a node that is added after the namespace's rules were written.
    """
    if rules is None or not _denied(["raw_exec"], rules.enabled_task_drivers, rules.disabled_task_drivers):
        return group
    constraints = group.constraints
    for task in group.tasks:
        if (added := _isolation_constraint(task.driver, rules)) is not None:
            constraints = with_constraint(constraints, added, same_attribute=False)
    return group if constraints is group.constraints else group.changed(constraints=constraints)


def _isolation_constraint(driver: str, rules: NamespaceCapabilities) -> Constraint | None:
    if driver == "python":
        return ISOLATED_PYTHON
    if is_isolated(driver, {}) or driver in (rules.enabled_task_drivers or ()):
        return None
    target = f"${{attr.{isolation_attribute(driver)}}}"
    return Constraint.model_construct(left_target=target, operand="!=", right_target="0")


def with_allowed_network(job: Job, rules: NamespaceCapabilities | None) -> Job:
    """In a namespace that allows a bridge but not the host's network, a run that names no mode gets a bridge."""
    if rules is not None and _denied([HOST, BRIDGE], rules.enabled_network_modes, rules.disabled_network_modes) == [
        HOST
    ]:
        return with_own_networks(job)
    return job


def check_capabilities(job: Job, rules: NamespaceCapabilities, *, into: Faults) -> None:
    """Check the drivers, and then the network modes if no driver is denied."""
    drivers: dict[str, str] = {}
    modes: dict[str, str] = {}
    for number, group in enumerate(job.task_groups):
        for at, task in enumerate(group.tasks):
            drivers.setdefault(task.driver, f"TaskGroups[{number}].Tasks[{at}].Driver")
        for mode, path in effective_modes(group):
            modes.setdefault(mode, f"TaskGroups[{number}].{path}")
    if denied := _denied(drivers, rules.enabled_task_drivers, rules.disabled_task_drivers):
        into.add(_denial("task driver", denied, job), drivers[denied[0]])
    elif denied := _denied(modes, rules.enabled_network_modes, rules.disabled_network_modes):
        text = _denial("network mode", denied, job)
        if HOST in denied and modes[HOST].endswith(".Networks"):
            text += '; a group without a network block uses "host": set another mode, or use -network bridge'
        into.add(text, modes[denied[0]])


def _denied(used: Iterable[str], enabled: Sequence[str] | None, disabled: Sequence[str] | None) -> list[str]:
    return sorted(name for name in used if name in (disabled or ()) or (enabled and name not in enabled))


def _denial(what: str, denied: list[str], job: Job) -> str:
    noun = what if len(denied) == 1 else f"{what}s"
    return f"namespace {quoted(job.namespace)} does not allow the {noun} {', '.join(map(quoted, denied))}"
