"""`node pool ...`."""

from __future__ import annotations

from typing import Final

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, switch
from orch.cli.display.capacity import gpu_cells
from orch.cli.display.paging import FILTER, PAGES, asked_page, no_nodes, print_next_token, read_page
from orch.cli.display.render import go_duration, pairs
from orch.cli.display.tables import job_list, name_list, node_list
from orch.cli.failure import Failure
from orch.cli.files.file_schema import Schema, check_api_json, checked
from orch.cli.files.hcl_file import read_block
from orch.cli.files.starter import STARTER_FLAGS, write_in_chosen_format
from orch.cli.lookup import find_named
from orch.model import responses
from orch.sdk.client import api

SCHEMA: Final[Schema] = {
    **dict.fromkeys(("name", "description", "node_identity_ttl"), str),
    "meta": dict,
    "scheduler_config": {"scheduler_algorithm": str, "memory_oversubscription_enabled": bool},
}
EXAMPLE: Final = """node_pool "example" {
  description = "Nodes for one purpose."

  meta {
    owner = "ops"
  }
}
"""
JSON_EXAMPLE: Final = """{
  "Name": "example",
  "Description": "Nodes for one purpose.",
  "Meta": {
    "owner": "ops"
  }
}
"""


def _find(call: Call) -> responses.NodePool:
    with call.trying("Error: cannot get the node pool"):
        return find_named(call, call.read(api.get_node_pools(prefix=call.args[0])), "node pool")


@command("[options]", FILTER, *PAGES, JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the cluster's node pools."""
    with call.trying("Error: cannot list the node pools"):
        found, token = read_page(call, api.get_node_pools(**asked_page(call)))
    if not call.prints_data(found):
        call.say(name_list(found) if found else "There are no node pools")
        print_next_token(call, token)


@command("[options] <node-pool>", JSON, TEMPLATE, takes=(1, 1))
def info(call: Call) -> None:
    """Show a node pool's settings."""
    pool = _find(call)
    if call.prints_data(pool):
        return
    ttl = go_duration(pool["NodeIdentityTTL"])
    call.say(pairs((("Name", pool["Name"]), ("Description", pool["Description"]), ("Node Identity TTL", ttl))))
    call.title("Metadata")
    call.say(pairs(sorted((pool["Meta"] or {}).items())) or "No metadata")
    call.title("Scheduler Configuration")
    config = pool["SchedulerConfiguration"]
    if not config:
        call.say("The pool uses the cluster's scheduler settings")
        return
    facts: list[tuple[str, object]] = [("Scheduler Algorithm", config.get("SchedulerAlgorithm"))]
    facts += [("Memory Oversubscription Enabled", config.get("MemoryOversubscriptionEnabled"))]
    call.say(pairs((name, value) for name, value in facts if value not in (None, "")))


@command("[options] <node-pool>", FILTER, *PAGES, JSON, TEMPLATE, takes=(1, 1))
def jobs(call: Call) -> None:
    """List the jobs that use a node pool."""
    pool = _find(call)
    with call.trying("Error: cannot list the node pool's jobs"):
        found, token = read_page(call, api.get_node_pool_jobs(pool["Name"], **asked_page(call)))
    if not call.prints_data(found):
        call.say(job_list(found, with_namespace=call.namespace == "*") if found else "There are no jobs")
        print_next_token(call, token)


@command("[options] <node-pool>", FILTER, *PAGES, JSON, TEMPLATE, VERBOSE, takes=(1, 1))
def nodes(call: Call) -> None:
    """List the nodes that belong to a node pool."""
    pool = _find(call)
    with call.trying("Error: cannot list the node pool's nodes"):
        found, token = read_page(call, api.get_node_pool_nodes(pool["Name"], **asked_page(call)))
    if not call.prints_data(found):
        gpus = gpu_cells(call)
        call.say(node_list(found, verbose=call.on("verbose"), with_pool=False, gpus=gpus) if found else no_nodes(call))
        print_next_token(call, token)


@command(
    "[options] <input>",
    switch("json", "Read the file as JSON."),
    takes=(1, 1),
)
def apply(call: Call) -> None:
    """Write a node pool from a file.

    The file is HCL or JSON; - reads standard input.
    """
    pool = read_block(call.args[0], "node_pool", is_json=call.on("json"))
    if "Name" in pool:
        check_api_json(pool, "NodePool")
    else:
        pool = checked(pool, SCHEMA)
    config = pool.get("scheduler_config")
    request = {
        "Name": pool.get("name", pool.get("Name")),
        "Description": pool.get("description", pool.get("Description", "")),
        "Meta": pool.get("meta", pool.get("Meta")),
        "SchedulerConfiguration": _scheduler(config) if config else pool.get("SchedulerConfiguration"),
    }
    if ttl := pool.get("node_identity_ttl", pool.get("NodeIdentityTTL")):
        request["NodeIdentityTTL"] = ttl
    if not request["Name"]:
        raise Failure('Error: cannot apply the node pool: the file has no `node_pool "NAME"` block')
    with call.trying("Error: cannot apply the node pool"):
        call.send(api.put_node_pools(request))
    call.say(f'Applied node pool "{request["Name"]}"')


def _scheduler(config: dict[str, object]) -> dict[str, object]:
    """The API's form of a `scheduler_config` block."""
    return {
        "SchedulerAlgorithm": config.get("scheduler_algorithm", ""),
        "MemoryOversubscriptionEnabled": config.get("memory_oversubscription_enabled"),
    }


@command("[options] <node-pool>", takes=(1, 1))
def delete(call: Call) -> None:
    """Remove a node pool that no job or node uses."""
    with call.trying("Error: cannot delete the node pool"):
        call.send(api.delete_node_pool(call.args[0]))
    call.say(f'Deleted node pool "{call.args[0]}"')


@command("[options] [<path>]", *STARTER_FLAGS, takes=(0, 1), is_remote=False)
def init(call: Call) -> None:
    """Write a starter node pool file."""
    write_in_chosen_format(call, "pool.nomad", "node pool specification", hcl=EXAMPLE, json=JSON_EXAMPLE)
