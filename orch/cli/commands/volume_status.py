"""`volume status` and `plugin status`."""

from __future__ import annotations

from collections.abc import Sequence

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, option, switch
from orch.cli.failure import Failure, said
from orch.cli.lookup import path
from orch.cli.render import pairs, short, size, table
from orch.cli.tables import alloc_list
from orch.model.errors import OrchError
from orch.model.values import Json

SHORT = switch("short", "Omit the list of allocations.")
TYPE = option("type", "Restrict the command to this type of storage: host or csi.", value="type")


@command(
    "[options] <id>",
    TYPE,
    option("plugin_id", "List only this plugin's volumes.", value="id"),
    option("node", "List only the volumes on this node.", value="id"),
    option("node-pool", "List only the host volumes in this node pool.", value="name"),
    SHORT,
    JSON,
    TEMPLATE,
    VERBOSE,
    takes=(0, 1),
)
def status(call: Call) -> None:
    """List volumes, or show one volume in detail."""
    kinds = {"host": ("host",), "csi": ("csi",), "": ("host", "csi")}.get(call.text("type"))
    if kinds is None:
        raise Failure(f'Invalid -type "{call.text("type")}": use host or csi')
    if call.args:
        _one(call, call.args[0], kinds)
        return
    for at, kind in enumerate(kinds):
        if at and not (call.on("json") or call.text("t")):
            call.say()
        _list(call, kind)


def find_volume(call: Call, prefix: str, kind: str) -> Json:
    """The volume with this ID prefix or name. Raises: Failure with only the reason."""
    try:
        found = call.client.get("/v1/volumes", type=kind, prefix=prefix).data or []
        if not found and kind == "host":
            found = [one for one in call.client.get("/v1/volumes", type=kind).data or [] if one["Name"] == prefix]
    except OrchError as error:
        raise Failure(said(error)) from error
    exact = [one for one in found if prefix in (one["ID"], one["Name"])]
    if not found:
        raise Failure(f'No volume starts with "{prefix}"')
    if len(found) > 1 and len(exact) != 1:
        raise Failure(f"Several volumes have this prefix; type more of the ID\n\n{_table(found, kind, verbose=True)}")
    only: Json = (exact or found)[0]
    return only


def _one(call: Call, prefix: str, kinds: tuple[str, ...]) -> None:
    problems = []
    for kind in kinds:
        try:
            volume = find_volume(call, prefix, kind)
        except Failure as error:
            problems.append(f"Error: cannot list {'host' if kind == 'host' else 'CSI'} volumes: {error}")
            continue
        where = path("volume", kind, volume["ID"])
        with call.trying("Error: cannot get the volume"):
            found = call.client.get(where, namespace=volume["Namespace"]).data
        if not call.prints_data(found):
            _show(call, found, kind)
        return
    raise Failure("\n".join(problems))


def _show(call: Call, one: Json, kind: str) -> None:
    facts = [("ID", one["ID"]), ("Name", one["Name"]), ("Namespace", one["Namespace"]), ("Plugin ID", one["PluginID"])]
    if kind == "host":
        node = short(one["NodeID"], call.on("verbose"))
        facts += [("Node ID", node), ("Node Pool", one["NodePool"]), ("Capacity", size(one["CapacityBytes"]))]
        facts += [("State", one["State"]), ("Host Path", one["HostPath"])]
    else:
        facts[3:3] = [("External ID", one["ExternalID"])]
        facts += [*_health(one), ("Capacity", size(one["Capacity"])), ("Schedulable", one["Schedulable"])]
        facts += [
            ("Access Mode", one["AccessMode"] or "<none>"),
            ("Attachment Mode", one["AttachmentMode"] or "<none>"),
        ]
    call.say(pairs(facts))
    asked = one.get("RequestedCapabilities") or ()
    if asked:
        call.title("Capabilities")
        modes = [(each["AccessMode"], each["AttachmentMode"]) for each in asked]
        call.say(table((("Access Mode", "Attachment Mode"), *modes)))
    if call.on("short"):
        return
    call.title("Allocations")
    call.say(alloc_list(one.get("Allocations") or (), verbose=call.on("verbose")))


def _health(one: Json) -> list[tuple[str, object]]:
    """The health fields of a CSI plugin, from the plugin or one of its volumes."""
    version = one.get("ProviderVersion", one.get("Version", ""))
    parts = ("Controllers Healthy", "Controllers Expected", "Nodes Healthy", "Nodes Expected")
    numbers = [(part, one[part.replace(" ", "")]) for part in parts]
    return [("Provider", one["Provider"]), ("Version", version), *numbers]


def _list(call: Call, kind: str) -> None:
    asked = {"plugin_id": call.text("plugin_id"), "node_id": call.text("node"), "node_pool": call.text("node-pool")}
    with call.trying("Error: cannot list the volumes"):
        found = call.client.get("/v1/volumes", type=kind, **{k: v for k, v in asked.items() if v}).data
    if call.prints_data(found or []):
        return
    call.say(call.bold("Dynamic Host Volumes" if kind == "host" else "Container Storage Interface"))
    if found:
        call.say(_table(found, kind, verbose=call.on("verbose")))
    else:
        call.warn("There are no dynamic host volumes" if kind == "host" else "There are no CSI volumes")


def _table(volumes: Sequence[Json], kind: str, *, verbose: bool) -> str:
    rows: list[tuple[object, ...]]
    if kind == "host":
        rows = [("ID", "Name", "Namespace", "Plugin ID", "Node ID", "Node Pool", "State")]
        for one in volumes:
            ids = (short(one["ID"], verbose), one["Name"], one["Namespace"], one["PluginID"])
            rows.append((*ids, short(one["NodeID"], verbose), one["NodePool"], one["State"]))
        return table(rows)
    rows = [("ID", "Name", "Namespace", "Plugin ID", "Schedulable", "Access Mode")]
    names = ("ID", "Name", "Namespace", "PluginID", "Schedulable", "AccessMode")
    return table([*rows, *(tuple(one[name] for name in names) for one in volumes)])


@command(
    "[options] <plugin>",
    TYPE,
    SHORT,
    JSON,
    TEMPLATE,
    VERBOSE,
    takes=(0, 1),
)
def plugins(call: Call) -> None:
    """List CSI plugins, or show one plugin's health."""
    if call.text("type") not in ("", "csi"):
        raise Failure(f'-type takes csi, not "{call.text("type")}"')
    prefix = call.args[0] if call.args else None
    with call.trying("Error: cannot get the plugins"):
        found = call.client.get("/v1/plugins", type="csi", prefix=prefix).data or []
    if prefix and not found:
        raise Failure(f'No plugin starts with "{prefix}": see `{call.program} plugin status`')
    exact = [one for one in found if one["ID"] == prefix] or found
    if prefix and len(exact) == 1:
        _plugin(call, exact[0]["ID"])
        return
    if call.prints_data(found):
        return
    call.say(call.bold("Container Storage Interface"))
    if not found:
        call.warn("There are no CSI plugins")
        return
    rows: list[tuple[object, ...]] = [("ID", "Provider", "Controllers Healthy/Expected", "Nodes Healthy/Expected")]
    for one in found:
        controllers = f"{one['ControllersHealthy']}/{one['ControllersExpected']}"
        rows.append((one["ID"], one["Provider"], controllers, f"{one['NodesHealthy']}/{one['NodesExpected']}"))
    call.say(table(rows))


def _plugin(call: Call, plugin_id: str) -> None:
    with call.trying("Error: cannot get the plugin"):
        one = call.client.get(path("plugin", "csi", plugin_id)).data
    if call.prints_data(one):
        return
    call.say(pairs([("ID", one["ID"]), *_health(one)]))
    sick = [
        (part, short(node, call.on("verbose")), info["HealthDescription"])
        for part, infos in (("controller", one["Controllers"]), ("node", one["Nodes"]))
        for node, info in (infos or {}).items()
        if not info["Healthy"]
    ]
    if sick:
        call.title("Problems")
        call.say(table([("Part", "Node ID", "Problem"), *sick]))
    if not call.on("short"):
        call.title("Allocations")
        call.say(alloc_list(one["Allocations"] or (), verbose=call.on("verbose")))
