"""Checks of names that refer to nothing. Nomad accepts such jobs, and earlier releases have stored them."""

from __future__ import annotations

from orch.model.jobs.job import Job, TaskGroup
from orch.model.lang.quoting import quoted
from orch.model.spec.faults import Faults


def check_port_labels(job: Job, *, into: Faults) -> None:
    """Add an error for each group service that would be registered, or checked, with port 0."""
    for place, group in enumerate(job.task_groups):
        for at, service in enumerate(group.services):
            used = dict.fromkeys((service.port_label, *(check.port_label for check in service.checks)))
            for label in used if service.connect is None else ():
                if label and not label.isdecimal() and "${" not in label and label not in _port_labels(group):
                    into.add(
                        f"service {quoted(service.name)} uses the port {quoted(label)}, which the group's network "
                        "lacks: add the port, or correct the label",
                        f"TaskGroups[{place}].Services[{at}]",
                    )


def _port_labels(group: TaskGroup) -> set[str]:
    networks = (*group.networks, *(one for task in group.tasks if task.resources for one in task.resources.networks))
    return {port.label for network in networks for port in (*network.reserved_ports, *network.dynamic_ports)}


def warn_references(group: TaskGroup, *, into: Faults) -> None:
    """Add the warnings for the scaling policies of a group's tasks."""
    for at, task in enumerate(group.tasks):
        for policy in task.scaling_policies or ():
            if policy.type not in ("vertical_cpu", "vertical_mem"):
                into.add(f'a task scales "cpu" or "mem", not {quoted(policy.type)}', f"Tasks[{at}].ScalingPolicies")
