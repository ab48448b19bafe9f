"""`node status`."""

from __future__ import annotations

import socket
from collections.abc import Iterable, Sequence

import psutil

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, switch
from orch.cli.display.capacity import cpu_and_memory, gpu_cells, hidden_amounts
from orch.cli.display.devices import HEAD, device_rows
from orch.cli.display.paging import FILTER, PAGES, asked_page, no_nodes, print_next_token, read_page
from orch.cli.display.quarantine import show_list, show_node
from orch.cli.display.render import go_duration, moment, nanoseconds, pairs, size, table
from orch.cli.display.tables import alloc_list, node_list
from orch.cli.failure import Failure
from orch.cli.lookup import find_node
from orch.cli.task_choice import group_of
from orch.model import responses
from orch.model.errors import Forbidden, OrchError
from orch.sdk.client import api

MIB = 1 << 20


@command(
    "[options] <node>",
    switch("self", "Show this host's node."),
    switch("stats", "Also print usage statistics for each of the node's disks."),
    switch("allocs", "Add each node's number of running allocations to the list."),
    switch("short", "Print only the node's summary and allocations."),
    switch("os", "Add each node's operating system to the list."),
    switch("quiet", "List only the node IDs."),
    FILTER,
    *PAGES,
    JSON,
    TEMPLATE,
    VERBOSE,
    takes=(0, 1),
)
def status(call: Call) -> None:
    """List nodes, or show one node in detail."""
    if call.args or call.on("self"):
        _one(call)
        return
    with call.trying("Error: cannot list the nodes"):
        found, token = read_page(call, api.get_nodes(os=call.on("os") or None, **asked_page(call)))
        if call.prints_data(found):
            return
        if call.on("quiet"):
            call.say("\n".join(node["ID"] for node in found))
            return
        running = {node["ID"]: _running(call, node["ID"]) for node in found} if call.on("allocs") else None
    if found:
        gpus = gpu_cells(call)
        call.say(node_list(found, verbose=call.on("verbose"), running=running, with_os=call.on("os"), gpus=gpus))
    else:
        call.say(no_nodes(call))
    show_list(call, found)
    print_next_token(call, token)
    call.hint("All nodes in the web UI", "clients")


def _running(call: Call, node_id: str) -> int:
    allocs = call.read(api.get_node_allocations(node_id))
    return sum(one["ClientStatus"] == "running" for one in allocs)


def _one(call: Call) -> None:
    with call.trying("Error: cannot get the node"):
        node_id = own_node(call) if call.on("self") else find_node(call, call.args[0], noun="prefix")
        node = call.read(api.get_node(node_id))
        if call.prints_data(node):
            return
        allocs = call.read(api.get_node_allocations(node_id))
    is_short = call.on("short")
    stats = None if is_short else call.optional(api.get_client_stats(node_id=node_id))  # the node may be down
    call.say(pairs(_head(node, allocs, stats, short_form=is_short, verbose=call.on("verbose"))))
    show_node(call, node)
    if not is_short:
        _sections(call, node)
        _resources(call, node, allocs, stats)
    call.title("Allocations")
    call.say(alloc_list(allocs, verbose=call.on("verbose"), by_job=call.program != "nomad"))
    if call.on("verbose"):
        call.title("Attributes")
        call.say(pairs(sorted((node["Attributes"] or {}).items())))
        call.title("Meta")
        call.say(pairs(sorted((node["Meta"] or {}).items())))
    call.hint("This node in the web UI", f"clients/{node_id}")


def _responding_node(call: Call) -> str:
    """The ID of the node on the host that the API's address names; empty if that host has none."""
    try:
        about = call.send(api.get_agent_self())
    except Forbidden:  # a team's member may read nodes, but not agents
        return ""
    return str(((about.get("stats") or {}).get("client") or {}).get("node_id") or "")


def own_node(call: Call) -> str:
    """The ID of this host's node, whichever host the API's address names. Raises: Failure."""
    hostname = socket.gethostname()
    addresses = {entry.address for entries in psutil.net_if_addrs().values() for entry in entries}

    def is_here(node_id: str) -> bool:
        attributes = call.read(api.get_node(node_id))["Attributes"] or {}
        address = attributes.get("unique.network.ip-address")
        return attributes.get("unique.hostname") == hostname and (not address or address in addresses)

    named = _responding_node(call)
    is_task_api = call.client.address.startswith("unix://")  # a task may have a host name and a network of its own
    if named and (is_task_api or is_here(named)):
        return named
    nodes = call.read(api.get_nodes())
    likely = [node for node in nodes if node["Name"] == hostname] or nodes
    here = [node for node in likely if is_here(node["ID"])]
    here = [node for node in here if node["Status"] != "down"] or here
    if len(here) != 1:
        found = f"{len(here)} nodes run" if here else "no node of this cluster runs"
        raise Failure(f"Cannot determine the local node: {found} on {hostname}. Name the node by ID")
    return here[0]["ID"]


def _head(
    node: responses.Node,
    allocs: Sequence[responses.Allocation],
    stats: responses.HostStats | None,
    *,
    short_form: bool,
    verbose: bool,
) -> list[tuple[str, object]]:
    facts: list[tuple[str, object]] = [
        ("ID", node["ID"]),
        ("Name", node["Name"]),
        ("Node Pool", node["NodePool"]),
        ("Class", node["NodeClass"]),
        ("DC", node["Datacenter"]),
        ("Drain", _drain(node)),
        ("Eligibility", node["SchedulingEligibility"]),
        ("Status", node["Status"]),
        ("CSI Controllers", _names(node["CSIControllerPlugins"])),
        ("CSI Drivers", _names(node["CSINodePlugins"])),
    ]
    if stats and stats["Uptime"] and not short_form:
        facts.append(("Uptime", go_duration(int(stats["Uptime"]) * 10**9)))
    if verbose and not short_form:
        return facts  # -verbose prints the rest as sections
    facts += [("Host Volumes", _names(node["HostVolumes"])), ("Host Networks", _names(node["HostNetworks"]))]
    facts.append(("CSI Volumes", ",".join(_csi_volumes(allocs))))
    drivers = {name: one for name, one in sorted((node["Drivers"] or {}).items()) if one["Detected"]}
    if short_form:
        return [*facts, ("Drivers", ",".join(name for name, one in drivers.items() if one["Healthy"]))]
    states = [name if one["Healthy"] else f"{name} (unhealthy)" for name, one in drivers.items()]
    return [*facts, ("Driver Status", ",".join(states))]


def _names(names: Iterable[str] | None) -> str:
    return ",".join(sorted(names or {}))


def _csi_volumes(allocs: Sequence[responses.Allocation]) -> list[str]:
    """The names of the CSI volumes that running allocations use."""
    return sorted(
        volume["Name"]
        for alloc in allocs
        if alloc["ClientStatus"] == "running" and (group := group_of(alloc))
        for volume in (group["Volumes"] or {}).values()
        if volume["Type"] == "csi"
    )


def _drain(node: responses.Node) -> str:
    strategy = node["DrainStrategy"]
    if not strategy:
        return "false"
    deadline = nanoseconds(strategy["ForceDeadline"])
    text = f"true; {moment(deadline)} deadline" if deadline else "true; no deadline"
    text = "true; force drain" if strategy["Deadline"] < 0 else text
    return text + ("; ignoring system jobs" if strategy["IgnoreSystemJobs"] else "")


def _sections(call: Call, node: responses.Node) -> None:
    if call.on("verbose"):
        volumes = [(name, one["ReadOnly"], one["Path"]) for name, one in sorted((node["HostVolumes"] or {}).items())]
        _section(call, "Host Volumes", ("Name", "ReadOnly", "Source"), volumes)
        networks = [
            (name, one["CIDR"], one["Interface"], one["ReservedPorts"])
            for name, one in sorted((node["HostNetworks"] or {}).items())
        ]
        _section(call, "Host Networks", ("Name", "CIDR", "Interface", "ReservedPorts"), networks)
        drivers = [
            (name, one["Detected"], one["Healthy"], one["HealthDescription"], moment(nanoseconds(one["UpdateTime"])))
            for name, one in sorted((node["Drivers"] or {}).items())
        ]
        _section(call, "Drivers", ("Driver", "Detected", "Healthy", "Message", "Time"), drivers)
    more = ("Details",) if call.on("verbose") else ()
    events = []
    for one in reversed(node["Events"] or ()):
        details = one["Details"] or {}
        subsystem = f"Driver: {details['driver']}" if details.get("driver") else one["Subsystem"]
        shown = (", ".join(f"{name}: {value}" for name, value in details.items()),) if more else ()
        events.append((moment(nanoseconds(one["Timestamp"])), subsystem, one["Message"], *shown))
    _section(call, "Node Events", ("Time", "Subsystem", "Message", *more), events)


def _section(call: Call, title: str, head: Sequence[str], rows: Sequence[Sequence[object]]) -> None:
    """Print a table with its heading, unless the table is empty."""
    if rows:
        call.title(title)
        call.say(table((head, *rows)))


def _resources(
    call: Call, node: responses.Node, allocs: Sequence[responses.Allocation], stats: responses.HostStats | None
) -> None:
    """Print the node's allocated resources and utilization."""
    has, kept = node["NodeResources"], node["ReservedResources"]
    live = [one for one in allocs if one["ClientStatus"] in ("pending", "running")]
    asked = [one["AllocatedResources"] for one in live if one["AllocatedResources"]]
    tasks = [task for one in asked for task in (one["Tasks"] or {}).values()]
    cpu = sum(task["Cpu"]["CpuShares"] for task in tasks)
    memory = sum(task["Memory"]["MemoryMB"] for task in tasks)
    disk = sum(one["Shared"]["DiskMB"] for one in asked)
    hidden = hidden_amounts(call, node["ID"])
    cpu, memory, disk = map(sum, zip((cpu, memory, disk), *hidden, strict=True))
    all_cpu = has["Cpu"]["CpuShares"] - kept["Cpu"]["CpuShares"]
    all_memory = has["Memory"]["MemoryMB"] - kept["Memory"]["MemoryMB"]
    all_disk = has["Disk"]["DiskMB"] - kept["Disk"]["DiskMB"]
    call.title("Allocated Resources")
    shares = (f"{cpu}/{all_cpu} MHz", _share(memory * MIB, all_memory * MIB), _share(disk * MIB, all_disk * MIB))
    total = len(live) + len(hidden)
    count = f"{total}/{most}" if (most := node.get("NodeMaxAllocs")) else total
    call.say(table((("CPU", "Memory", "Disk", "Alloc Count"), (*shares, count))))
    if ray := kept.get("Ray"):
        call.title("Held by Ray")
        held = (f"{ray['CPU']} MHz", size(ray["MemoryMB"] * MIB), len(ray["DeviceIDs"] or ()))
        call.say(table((("CPU", "Memory", "Devices"), held)))
    if not stats:
        return
    if devices := device_rows(stats.get("DeviceStats"), {alloc["ID"]: alloc["JobID"] for alloc in allocs}):
        call.title("Device Resource Utilization")
        call.say(table((HEAD, *devices)))
    if not hidden:
        _use(call, live, all_cpu, all_memory)
    call.title("Host Resource Utilization")
    disks = stats["DiskStats"] or []
    disk_use = _share(disks[0]["Used"], disks[0]["Size"]) if disks else _share(0, 0)
    used = f"{stats.get('CPUTicksConsumed') or 0:.0f}/{has['Cpu']['CpuShares']} MHz"
    memory_use = _share(stats["Memory"]["Used"], stats["Memory"]["Total"])
    call.say(table((("CPU", "Memory", "Disk"), (used, memory_use, disk_use))))
    if call.on("stats"):
        rows = [(one["Device"], size(one["Size"]), size(one["Used"]), f"{one['UsedPercent']:.0f}%") for one in disks]
        call.title("Disk Stats")
        call.say(table((("Device", "Capacity", "Used", "Used %"), *rows)))


def _use(call: Call, allocs: Sequence[responses.Allocation], cpu: int, memory: int) -> None:
    """Print the allocations' total usage; nothing if any allocation's statistics are unavailable."""
    ticks, used = 0.0, 0
    for one in allocs:
        try:
            stats = call.send(api.get_client_allocation_stats(one["ID"]))["ResourceUsage"]
        except OrchError:
            return
        more_ticks, more_bytes = cpu_and_memory(stats)
        ticks, used = ticks + more_ticks, used + more_bytes
    call.title("Allocation Resource Utilization")
    call.say(table((("CPU", "Memory"), (f"{ticks:.0f}/{cpu} MHz", _share(used, memory * MIB)))))


def _share(used: float, total: float) -> str:
    return f"{size(used)}/{size(total)}"
