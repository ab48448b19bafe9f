"""`volume create`, `register`, `delete`, `deregister`, `detach` and `init`."""

from __future__ import annotations

import time
from typing import Any

from orch.cli.command import POLICY_OVERRIDE, VERBOSE, Call, command, option, switch
from orch.cli.commands.volume.files import EXAMPLES, SCHEMAS, csi_volume, host_volume, pairs_of
from orch.cli.commands.volume.status import TYPE, find_volume
from orch.cli.display.render import moment, short
from orch.cli.failure import Failure
from orch.cli.files.file_schema import check_api_json, checked
from orch.cli.files.hcl_file import read_block
from orch.cli.files.starter import write_example
from orch.model import responses
from orch.sdk.client import api

KNOWN = option("id", "Update the existing host volume with this ID prefix.", value="id")
DETACH = switch("detach", "Exit without waiting for a host volume to become ready.")
SECRET = option("secret", "Secret to pass to the CSI plugin. Repeatable.", (), "key=value")


def _put(call: Call, verb: str, done: str) -> None:
    data = read_block(call.args[0], "volume")
    if str(data.get("type")) in SCHEMAS and not {"ID", "Name", "PluginID"} & data.keys():  # not API JSON
        data = checked(data, SCHEMAS[data["type"]])
    elif data.get("Type") in ("host", "csi"):
        check_api_json(data, "HostVolume" if data["Type"] == "host" else "CSIVolume")
    match kind := data.get("type", data.get("Type", "")):
        case "host":
            _put_host(call, host_volume(data, call.namespace), verb, done)
        case "csi":
            _put_csi(call, csi_volume(data, call.namespace), verb, done)
        case _:
            raise Failure(f'Error: the volume\'s type must be "host" or "csi", not "{kind}"')


def _put_csi(call: Call, volume: dict[str, Any], verb: str, done: str) -> None:
    if call.text("id"):
        raise Failure("-id applies only to host volumes: set `id` in the file of a CSI volume")
    put = api.put_volume_csi_create if verb == "create" else api.put_volume_csi
    with call.trying(f"Error: cannot {verb} the volume"):
        response = call.send(put(volume.get("ID") or "-", {"Volumes": [volume]}, namespace=volume.get("Namespace")))
    for made in response["Volumes"] or ():
        call.say(f"{done} external volume {made['ExternalID']} with ID {made['ID']}")


def _put_host(call: Call, wanted: dict[str, object], verb: str, done: str) -> None:
    if call.text("id"):
        wanted["ID"] = find_volume(call, call.text("id"), "host")["ID"]
    put = api.put_volume_host_create if verb == "create" else api.put_volume_host_register
    with call.trying(f"Error: cannot {verb} the volume"):
        response = call.send(put({"Volume": wanted, "PolicyOverride": call.on("policy-override")}))
    volume = response["Volume"]
    if response.get("Warnings"):
        call.say(call.colour(f"Volume Warnings:\n{response['Warnings']}", "1;33") + "\n")
    call.say(f"==> {done} host volume {volume['Name']} with ID {volume['ID']}")
    if verb == "create" and not call.on("detach"):
        _until_ready(call, volume)


def _until_ready(call: Call, volume: responses.HostVolume) -> None:
    call.say(f'==> {moment(time.time_ns())}: Monitoring volume "{short(volume["ID"], call.on("verbose"))}"...')
    with call.trying("Error: cannot get the volume"):
        for found in api.get_volume_host(volume["ID"], namespace=volume["Namespace"]).watch(call.client, "2s"):
            if found["State"] == "ready":
                call.say(f'==> {moment(time.time_ns())}: Volume "{volume["Name"]}" ready')
                return


@command("[options] <input>", DETACH, POLICY_OVERRIDE, KNOWN, VERBOSE, takes=(1, 1))
def create(call: Call) -> None:
    """Provision a volume from a file.

    Provisions a host volume on a node, or a CSI volume through its plugin. The file is HCL or JSON; - reads standard
    input.
    """
    _put(call, "create", "Created")


@command("[options] <input>", POLICY_OVERRIDE, KNOWN, takes=(1, 1))
def register(call: Call) -> None:
    """Register existing storage as a volume.

    The storage is a directory on a node, or a volume of a CSI plugin. The file is HCL or JSON; - reads standard input.
    """
    _put(call, "register", "Registered")


@command(
    "[options] <vol id>",
    TYPE,
    switch("force", "Delete a host volume even if its node is gone."),
    SECRET,
    takes=(1, 1),
)
def delete(call: Call) -> None:
    """Destroy a volume and its data."""
    kind, volume = _one_of_both(call)
    call.client.plugin_secrets = pairs_of(call, "secret")
    with call.trying("Error: cannot delete the volume"):
        id, namespace = volume["ID"], volume["Namespace"]
        if kind == "host":
            call.send(api.delete_volume_host_delete(id, namespace=namespace, force=call.on("force") or None))
        else:
            call.send(api.delete_volume_csi_delete(id, namespace=namespace))
    call.say(f'Deleted volume "{volume["ID"]}"')


def _one_of_both(call: Call) -> tuple[str, responses.HostVolumeStub | responses.CSIVolumeListStub]:
    """The type and the volume that the argument names. Raises: Failure, also if both types match."""
    kinds = (call.text("type"),) if call.text("type") else ("host", "csi")
    found, problem = [], ""
    for kind in kinds:
        try:
            found.append((kind, find_volume(call, call.args[0], kind)))
        except Failure as error:
            problem = problem or f"Error: cannot delete the {kind} volume: {error}"
    if len(found) > 1:
        raise Failure(f'"{call.args[0]}" matches a host volume and a CSI volume: choose with -type')
    if not found:
        raise Failure(problem)
    return found[0]


@command(
    "[options] <id>",
    switch("force", "Deregister the volume even if allocations have claimed it."),
    takes=(1, 1),
)
def deregister(call: Call) -> None:
    """Unregister a CSI volume and keep its data."""
    with call.trying("Error: cannot deregister the volume"):
        call.send(api.delete_volume_csi(call.args[0], force=call.on("force") or None))
    call.say(f'Deregistered volume "{call.args[0]}"')


@command("[options] <vol id> <node id>", takes=(2, 2))
def detach(call: Call) -> None:
    """Unpublish a CSI volume from a node."""
    volume, node = call.args
    with call.trying("Error: cannot detach the volume"):
        call.send(api.delete_volume_csi_detach(volume, node=node))


@command(
    "[options] [<path>]",
    option("type", "Type of the volume: host or csi.", "host", "type"),
    switch("json", "Write the file as JSON instead of HCL."),
    takes=(0, 1),
    is_remote=False,
)
def init(call: Call) -> None:
    """Write a starter volume file."""
    form = "json" if call.on("json") else "hcl"
    name = call.args[0] if call.args else f"volume.{form}"
    if (call.text("type"), form) not in EXAMPLES:
        raise Failure(f'Invalid -type "{call.text("type")}": use host or csi')
    write_example(call, name, EXAMPLES[call.text("type"), form], "volume specification")
