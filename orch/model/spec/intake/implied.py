"""Implicit constraints, which restrict a group to nodes that have the features it uses."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from orch.model.jobs.constraint import Constraint
from orch.model.jobs.job import Task, TaskGroup
from orch.model.jobs.service import Service


def _at_least(attribute: str, version: str) -> Constraint:
    return Constraint.model_construct(
        left_target=f"${{attr.{attribute}}}", operand="semver", right_target=f">= {version}"
    )


CONSUL_VERSION: Final = "1.8.0"
CONSUL: Final = _at_least("consul.version", CONSUL_VERSION)
SERVICE_DISCOVERY: Final = Constraint.model_construct(
    left_target="${attr.nomad.service_discovery}", operand="=", right_target="true"
)
ISOLATED_PYTHON: Final = Constraint.model_construct(
    left_target="${attr.driver.python.isolated}", operand="=", right_target="1"
)
SOFT_MEMORY_LIMIT: Final = Constraint.model_construct(
    left_target="${attr.driver.podman.memory_reservation}", operand="!=", right_target="false"
)
SERVICE_CHECKS: Final = _at_least("nomad.version", "1.4.0")
IDENTITY_VERSION: Final = _at_least("nomad.version", "1.7.0-a")
BRIDGE: Final = tuple(
    _at_least(f"plugins.cni.version.{plugin}", "0.4.0")
    for plugin in ("bridge", "firewall", "host-local", "loopback", "portmap")
)


def with_constraint(
    constraints: tuple[Constraint, ...], added: Constraint, *, same_attribute: bool
) -> tuple[Constraint, ...]:
    """Append `added` to the constraints unless it is already present.

    With `same_attribute`, any constraint on the same attribute counts as present, so users can override `added`.
    """
    for known in constraints:
        if known == added or (same_attribute and known.left_target == added.left_target):
            return constraints
    return (*constraints, added)


def add_implied_constraints(group: TaskGroup) -> TaskGroup:
    """Add the constraints implied by the group's use of Vault, services, networks, signals and soft limits."""
    constraints = group.constraints
    for added, same_attribute in _implied(group):
        constraints = with_constraint(constraints, added, same_attribute=same_attribute)
    return group.changed(
        constraints=constraints, tasks=tuple(_with_consul(task) for task in group.tasks) or group.tasks
    )


def _with_consul(task: Task) -> Task:
    """Add the Consul version constraint to a task that has Consul services of its own."""
    constraints = task.constraints
    for needed in _consuls(task.services):
        constraints = with_constraint(constraints, needed, same_attribute=True)
    return task.changed(constraints=constraints) if constraints is not task.constraints else task


def _consuls(services: Iterable[Service]) -> Iterator[Constraint]:
    """One version constraint for each Consul cluster that the services use."""
    for cluster in sorted({one.cluster or "default" for one in services if one.provider == "consul"}):
        yield CONSUL if cluster == "default" else _at_least(f"consul.{cluster}.version", CONSUL_VERSION)


def _implied(group: TaskGroup) -> Iterator[tuple[Constraint, bool]]:
    """The group's implicit constraints, each with whether an existing constraint on its attribute overrides it."""
    in_tasks = tuple(service for task in group.tasks for service in task.services)
    for cluster in sorted({task.vault.cluster for task in group.tasks if task.vault is not None}):
        yield _at_least("vault.version" if cluster == "default" else f"vault.{cluster}.version", "0.6.1"), True
    signals = sorted({signal for task in group.tasks for signal in _signals(task)})
    if signals:
        left = "${attr.os.signals}"
        yield (
            Constraint.model_construct(left_target=left, operand="set_contains", right_target=",".join(signals)),
            False,
        )
    native = [service for service in (*group.services, *in_tasks) if service.provider == "nomad"]
    if native:
        yield SERVICE_DISCOVERY, False
    if any(service.checks for service in native):
        yield SERVICE_CHECKS, False
    yield from ((constraint, True) for constraint in _consuls(group.services))
    for partition in sorted(
        {block.partition for block in (group.consul, *(task.consul for task in group.tasks)) if block}
    ):
        if partition:
            left = "${attr.consul.partition}"
            yield Constraint.model_construct(left_target=left, operand="=", right_target=partition), False
    if any(network.mode == "bridge" for network in group.networks):
        yield from ((constraint, True) for constraint in BRIDGE)
    if any(task.driver == "podman" and task.config.get("memory_reservation") for task in group.tasks):
        yield SOFT_MEMORY_LIMIT, True
    for provider in dict.fromkeys(secret.provider for task in group.tasks for secret in task.secrets):
        left = f"${{attr.plugins.secrets.{provider}.version}}"
        yield Constraint.model_construct(left_target=left, operand="is_set", right_target=""), False


def _signals(task: Task) -> Iterator[str]:
    """Signals that the node must be able to send to the task."""
    if task.vault is not None and task.vault.change_mode == "signal":
        yield task.vault.change_signal
    if task.kill_signal:
        yield task.kill_signal
    for template in task.templates:
        if template.change_mode == "signal":
            yield template.change_signal
