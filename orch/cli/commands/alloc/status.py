"""`alloc status`: one allocation with its tasks."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, switch
from orch.cli.display.capacity import cpu_and_memory
from orch.cli.display.devices import HEAD, device_rows
from orch.cli.display.render import age, go_duration, moment, nanoseconds, pairs, short, size, table
from orch.cli.display.tables import placement_scores
from orch.cli.failure import said
from orch.cli.lookup import find_alloc
from orch.cli.task_choice import group_of
from orch.model import responses
from orch.model.errors import OrchError
from orch.sdk.client import api

MIB = 1 << 20


@command(
    "[options] <allocation>",
    switch("short", "Print only the summary and each task's latest event."),
    switch("stats", "Also print detailed CPU and memory statistics for each task."),
    JSON,
    TEMPLATE,
    VERBOSE,
    takes=(0, 1),
)
def status(call: Call) -> None:
    """Show an allocation's tasks, resources and events.

    Name the allocation by ID prefix or as job.group[index].
    """
    if not call.args:
        with call.trying("Error: cannot list the allocations"):
            if call.prints_data(lambda: call.read(api.get_allocations())):
                return
        raise call.usage_error("Name an allocation, or list all allocations with -json or -t")
    alloc = find_alloc(call, call.args[0])
    if call.prints_data(alloc):
        return
    if call.on("short"):
        _short(call, alloc)
    else:
        _full(call, alloc)
    call.hint("This allocation in the web UI", f"allocations/{alloc['ID']}")


def _short(call: Call, alloc: responses.Allocation) -> None:
    times = (("Created", age(alloc["CreateTime"])), ("Modified", age(alloc["ModifyTime"])))
    call.say(pairs((("ID", alloc["ID"]), ("Name", alloc["Name"]), *times)))
    call.title("Tasks")
    rows: list[tuple[object, ...]] = [("Name", "State", "Last Event", "Time", "Lifecycle")]
    for name, state in _tasks(alloc):
        event = state["Events"][-1] if state["Events"] else None
        about = (event["Type"], moment(event["Time"])) if event else ("", "")
        rows.append((name, state["State"], *about, _lifecycle(alloc, name)))
    call.say(table(rows))


def _full(call: Call, alloc: responses.Allocation) -> None:
    call.say(pairs(_head(call, alloc, verbose=call.on("verbose")) + _causes(call, alloc)))
    _network(call, alloc)
    usage = _usage(call, alloc)
    for name, state in _tasks(alloc):
        phase = _lifecycle(alloc, name)
        role = f" ({phase})" if phase != "main" else ""
        call.title(f'Task "{name}"{role} is "{state["State"]}"')
        _resources(call, alloc, name, usage.get(name))
        if call.on("stats") and usage.get(name):
            _details(call, usage[name])
        _volumes(call, alloc, name)
        _events(call, state)
    if call.on("verbose") and alloc["Metrics"]:
        call.title("Placement Metrics")
        call.say(placement_scores(alloc["Metrics"]))


def _causes(call: Call, alloc: responses.Allocation) -> list[tuple[str, object]]:
    """Why the allocation terminated, or which of its checks fail. Nomad's allocation has neither."""
    if call.program == "nomad":
        return []
    with call.trying("Error: cannot get the allocation"):
        own = call.send(api.get_allocation(alloc["ID"], namespace=alloc["Namespace"]))
    if how := own.get("Termination"):
        return [("Termination", f"{how['Reason']}: {how['Message']}")]
    return [
        ("Failing Check", f'check "{one["Check"]}" of service "{one["Service"]}": {one["Output"]}')
        for one in own.get("Checks") or ()
        if one["Status"] == "failure"
    ]


def _tasks(alloc: responses.Allocation) -> list[tuple[str, responses.TaskState]]:
    """The tasks, sorted by lifecycle phase and then by name."""
    order = ("prestart", "poststart", "main", "poststop")
    return sorted((alloc["TaskStates"] or {}).items(),
                  key=lambda one: (order.index(_lifecycle(alloc, one[0]).split()[0]), one[0]))  # fmt: skip


def _task(alloc: responses.Allocation, name: str) -> responses.Task | None:
    group = group_of(alloc)
    return next((one for one in group["Tasks"] if one["Name"] == name), None) if group else None


def _lifecycle(alloc: responses.Allocation, name: str) -> str:
    if (task := _task(alloc, name)) and (lifecycle := task["Lifecycle"]):
        return lifecycle["Hook"] + (" sidecar" if lifecycle["Sidecar"] else "")
    return "main"


def _head(call: Call, alloc: responses.Allocation, *, verbose: bool) -> list[tuple[str, object]]:
    when = moment if verbose else age
    facts: list[tuple[str, object]] = [
        ("ID", alloc["ID"]),
        ("Eval ID", short(alloc["EvalID"], verbose)),
        ("Name", alloc["Name"]),
        ("Node ID", short(alloc["NodeID"], verbose)),
        ("Node Name", alloc["NodeName"]),
        ("Job ID", alloc["JobID"]),
        ("Job Version", alloc["Job"]["Version"] if alloc["Job"] else ""),
        ("Client Status", alloc["ClientStatus"]),
        ("Client Description", alloc["ClientDescription"]),
        ("Desired Status", alloc["DesiredStatus"]),
        ("Desired Description", alloc["DesiredDescription"]),
        ("Created", when(alloc["CreateTime"])),
        ("Modified", when(alloc["ModifyTime"])),
    ]
    if alloc["DeploymentID"]:
        about = alloc["DeploymentStatus"]
        health = {None: "unset", True: "healthy"}.get(about["Healthy"] if about else None, "unhealthy")
        facts += [("Deployment ID", short(alloc["DeploymentID"], verbose)), ("Deployment Health", health)]
        facts += [("Canary", True)] if about and about["Canary"] else []
    facts += _rescheduling(call, alloc, verbose=verbose)
    if verbose and (metrics := alloc["Metrics"]):
        facts += [
            ("Evaluated Nodes", metrics["NodesEvaluated"]),
            ("Filtered Nodes", metrics["NodesFiltered"]),
            ("Exhausted Nodes", metrics["NodesExhausted"]),
            ("Allocation Time", go_duration(metrics["AllocationTime"])),
            ("Failures", metrics["CoalescedFailures"]),
        ]
    return facts


def _rescheduling(call: Call, alloc: responses.Allocation, *, verbose: bool) -> list[tuple[str, object]]:
    """Reschedule attempts, the replacement allocation, and the time of the next attempt."""
    facts: list[tuple[str, object]] = []
    tracker, group = alloc["RescheduleTracker"], group_of(alloc)
    events, policy = tracker["Events"] if tracker else None, group["ReschedulePolicy"] if group else None
    if events and policy and policy["Attempts"]:
        since = alloc["ModifyTime"] - policy["Interval"]
        facts.append(
            ("Reschedule Attempts", f"{sum(e['RescheduleTime'] > since for e in events)}/{policy['Attempts']}")
        )
    if alloc["NextAllocation"]:
        facts.append(("Replacement Alloc ID", short(alloc["NextAllocation"], verbose)))
    if alloc["FollowupEvalID"]:
        try:
            due = nanoseconds(call.read(api.get_evaluation(alloc["FollowupEvalID"]))["WaitUntil"])
        except OrchError:
            due = 0  # the evaluation was garbage-collected
        if due and due > time.time_ns():
            facts.append(("Reschedule Eligibility", age(due)))
    return facts


def _network(call: Call, alloc: responses.Allocation) -> None:
    allocated = alloc["AllocatedResources"]
    if not allocated or not (ports := allocated["Shared"]["Ports"]):
        return
    networks = allocated["Shared"]["Networks"] or ()
    dynamic = {port["Label"] for network in networks for port in network["DynamicPorts"] or ()}
    mode = next((f' (mode = "{network["Mode"]}")' for network in networks if network["Mode"]), "")
    rows: list[tuple[object, ...]] = [("Label", "Dynamic", "Address")]
    for port in ports:
        to = f" -> {port['To']}" if port["To"] > 0 else ""
        address = f"{port['HostIP']}:{port['Value']}{to}"
        rows.append((f"*{port['Label']}", "yes" if port["Label"] in dynamic else "no", address))
    call.say(f"\nAllocation Addresses{mode}:\n{table(rows)}")


def _usage(call: Call, alloc: responses.Allocation) -> Mapping[str, responses.TaskResourceUsage]:
    """Current resource usage by task; empty if the node does not respond."""
    try:
        found = call.send(api.get_client_allocation_stats(alloc["ID"]))
        return (found["Tasks"] if found else None) or {}
    except OrchError as error:
        if alloc["ClientStatus"] == "running":
            call.warn(f"Resource usage is unavailable: {said(error)}")
        return {}


def _resources(call: Call, alloc: responses.Allocation, task: str, usage: responses.TaskResourceUsage | None) -> None:
    allocated = alloc["AllocatedResources"]
    if not allocated or not (asked := (allocated["Tasks"] or {}).get(task)):
        return
    used = usage["ResourceUsage"] if usage else None
    ticks, memory = cpu_and_memory(used) if used else (0, 0)
    cpu = f"{ticks:.0f}/{asked['Cpu']['CpuShares']} MHz"
    memory_use = size(memory) + "/" + size(asked["Memory"]["MemoryMB"] * MIB)
    addresses = [
        f"{port['Label']}: {network['IP']}:{port['Value']}"
        for network in asked["Networks"] or ()
        for port in (*(network["DynamicPorts"] or ()), *(network["ReservedPorts"] or ()))
    ]
    disk = size(allocated["Shared"]["DiskMB"] * MIB)
    call.say("Task Resources:")
    text = table((("CPU", "Memory", "Disk", "Addresses"), (cpu, memory_use, disk, (addresses or [" "])[0])))
    call.say(text.removesuffix("<none>").rstrip() if not addresses else text)
    for address in addresses[1:]:
        call.say(" " * next(line.index("Addresses") for line in text.splitlines() if "Addresses" in line) + address)
    if (asked["Memory"].get("MemoryMaxMB") or 0) > asked["Memory"]["MemoryMB"]:
        call.say(f"(Memory max: {size(asked['Memory']['MemoryMaxMB'] * MIB)})")
    if devices := device_rows(used.get("DeviceStats") if used else None, {alloc["ID"]: alloc["JobID"]}):
        call.say(f"\nDevice Stats:\n{table((HEAD, *devices))}")
    elif names := [name for device in asked.get("Devices") or () for name in device["DeviceIDs"] or ()]:
        call.say(f"\nDevices: {', '.join(names)}")
    call.say()


def _details(call: Call, usage: responses.TaskResourceUsage) -> None:
    """Print a task's detailed CPU and memory statistics."""
    _measured(call, "Memory Stats", usage["ResourceUsage"]["MemoryStats"], size)
    _measured(call, "CPU Stats", usage["ResourceUsage"]["CpuStats"], "{:.2f}".format)


def _measured(
    call: Call, title: str, stats: responses.MemoryStats | responses.CpuStats, form: Callable[[float], str]
) -> None:
    numbers = {name: value for name, value in (stats or {}).items() if isinstance(value, int | float)}
    if numbers and (names := [name for name in stats["Measured"] or () if name.replace(" ", "") in numbers]):
        call.say(title)
        call.say(table((names, [form(numbers[name.replace(" ", "")]) for name in names])) + "\n")


def _volumes(call: Call, alloc: responses.Allocation, name: str) -> None:
    group, task = group_of(alloc), _task(alloc, name)
    if not group or not task:
        return
    mounts, volumes = task["VolumeMounts"] or (), group["Volumes"] or {}
    for kind, title, head in (("host", "Host Volumes:", ("ID", "Read Only")), ("csi", "CSI Volumes:", ("Name", "ID"))):
        rows = []
        for mount in mounts:
            volume = volumes.get(mount["Volume"])
            if volume and volume["Type"] == kind:
                facts = (volume["Source"], volume["ReadOnly"]) if kind == "host" else (volume["Name"], volume["Source"])
                rows.append(facts)
        if rows:
            call.say(f"{title}\n{table((head, *rows))}\n")


def _events(call: Call, state: responses.TaskState) -> None:
    facts = (
        ("Started At", moment(nanoseconds(state["StartedAt"])) or "N/A"),
        ("Finished At", moment(nanoseconds(state["FinishedAt"])) or "N/A"),
        ("Total Restarts", state["Restarts"]),
        ("Last Restart", moment(nanoseconds(state["LastRestart"])) or "N/A"),
    )
    call.say(f"Task Events:\n{pairs(facts)}\n")
    events = [(moment(one["Time"]), one["Type"], one["DisplayMessage"]) for one in reversed(state["Events"] or ())]
    call.say(f"Recent Events:\n{table((('Time', 'Type', 'Description'), *events))}")
