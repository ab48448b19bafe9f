"""`service ...`: the service catalog."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from orch.cli.command import JSON, TEMPLATE, VERBOSE, Call, command, switch
from orch.cli.display.paging import FILTER, PAGES, asked_page, print_next_token
from orch.cli.display.render import pairs, short, table
from orch.cli.display.shapes import shown
from orch.cli.lookup import only
from orch.model import responses
from orch.sdk.client import api


def _table(groups: Sequence[responses.ServiceRegistrationListStub], *, with_namespace: bool) -> str:
    space = ("Namespace",) if with_namespace else ()
    rows: list[tuple[object, ...]] = [("Service Name", *space, "Tags")]
    for group in groups:
        for one in sorted(group["Services"] or (), key=lambda service: service["ServiceName"]):
            own = (group["Namespace"],) if with_namespace else ()
            rows.append((one["ServiceName"], *own, _tags(one)))
    return table(rows)


def _tags(service: responses.ServiceRegistration | responses.ServiceRegistrationStub) -> str:
    return f"[{','.join(service['Tags'] or ())}]"


@command("[options]", FILTER, JSON, TEMPLATE)
def list_all(call: Call) -> None:
    """List the services in the catalog."""
    with call.trying("Error: cannot list the service registrations"):
        groups = call.send(api.get_services(filter=call.text("filter") or None))
    if not groups:
        call.say("There are no registered services")
        return
    if not call.prints_data(groups):
        call.say(_table(groups, with_namespace=call.namespace == "*"))


@command(
    "[options] <service_name>",
    switch("passing", "List only the instances whose checks all pass."),
    FILTER,
    *PAGES,
    JSON,
    TEMPLATE,
    VERBOSE,
    takes=(1, 1),
)
def info(call: Call) -> None:
    """List a service's instances and addresses."""
    prefix = call.args[0]
    with call.trying("Error: cannot list the service registrations"):
        groups = call.send(api.get_services(prefix=prefix)) or []
        names = [(group["Namespace"], one["ServiceName"]) for group in groups for one in group["Services"] or ()]
        exact = [one for one in names if one[1] == prefix]
        missing = f'No service starts with "{prefix}": see `{call.program} service list`'
        namespace, name = only(names, missing, "services", lambda: _table(groups, with_namespace=True), exact, "name")
        options = asked_page(call) | {"namespace": namespace}
        request = api.get_service(name, passing=call.on("passing") or None, **options)
        data, meta = request.exchange(call.client)
    health = {one["ID"]: one.get("Health") or "no checks" for one in data or ()}
    found = sorted(shown(request, data), key=lambda one: one["JobID"])
    if not found:
        call.say(f'No registration of service "{name}" matches')
        return
    if call.prints_data(found):
        return
    call.say(
        _details(found, health) if call.on("verbose") else _instances(found, {} if call.program == "nomad" else health)
    )
    print_next_token(call, meta.next_token)


def _instances(found: Sequence[responses.ServiceRegistration], health: Mapping[str, str]) -> str:
    rows = [("Job ID", "Address", "Tags", "Node ID", "Alloc ID", *(["Health"] if health else []))]
    for one in found:
        address = f"{one['Address']}:{one['Port']}" if one["Port"] else one["Address"]
        own = [health[one["ID"]]] if health else []
        rows.append((one["JobID"], address, _tags(one), short(one["NodeID"]), short(one["AllocID"]), *own))
    return table(rows)


def _details(found: Sequence[responses.ServiceRegistration], health: Mapping[str, str]) -> str:
    names: Final = ("ID", "ServiceName", "Namespace", "JobID", "AllocID", "NodeID", "Datacenter")
    titles = ("ID", "Service Name", "Namespace", "Job ID", "Alloc ID", "Node ID", "Datacenter")
    strings = []
    for one in found:
        facts = list(zip(titles, (one[name] for name in names), strict=True))
        facts += [("Address", f"{one['Address']}:{one['Port']}"), ("Tags", _tags(one))]
        if health[one["ID"]] != "no checks":
            facts.append(("Health", health[one["ID"]]))
        strings.append(pairs(facts) + "\n")
    return "\n".join(strings)


@command(
    "[options] <service_name> <service_id>",
    takes=(2, 2),
)
def delete(call: Call) -> None:
    """Remove one instance from the service catalog.

    Use this for a registration left behind by a lost node.
    """
    with call.trying("Error: cannot delete the service registration"):
        call.send(api.delete_service(*call.args))
    call.say("Deleted the service registration")
