"""What `overview`, `top` and the lists of nodes count."""

import json
import re

import orch
from orch.cli.display.devices import device_rows
from tests.cli.commands.members import rows
from tests.cli.commands.responses import respond, with_fields
from tests.support.cases import cases
from tests.support.secured import shell_task
from tests.support.wait import wait_until


def test_a_token_that_may_only_list_jobs_gets_only_their_counts(member):
    failed = member.submit("failed", shell_task("exit 1"), Type="batch")
    member.submit("live", shell_task("exec sleep 300"), Type="batch").wait("running")
    wait_until(lambda: failed.status() == "dead")
    seen = json.loads(member("overview -json").out)
    assert (seen["Jobs"], seen["Allocations"]) == ({"running": 1, "dead": 1}, {"running": 1, "failed": 1})
    assert (seen["LastMinute"], seen["Busiest"]) == ({"started": 2, "ended": 1}, [["n1", 1]])
    assert len(seen["Failures"]) == 1
    rules = f'namespace "{member.namespace}" {{ capabilities = ["list-jobs"] }}\nnode {{ policy = "read" }}'
    listed = json.loads(member.colleague("lister", rules)("overview -json").out)
    assert listed["Jobs"] == seen["Jobs"] and listed["LastMinute"] == {"started": 0, "ended": 0}
    assert not any(listed[name] for name in ("Allocations", "Failures", "Busiest", "Queued"))
    assert json.loads(member.stranger()("overview -json").out)["Jobs"] == {}


def test_a_held_gpu_is_not_free_and_only_its_team_sees_the_holder(member, gpus):
    member.submit("holder", shell_task("exec sleep 300", Orch={"GPUs": 1}), Type="batch").wait("running")
    stranger = member.stranger()
    wait_until(lambda: "holder (" in member("top -n 1").out)
    top = stranger("top -n 1").out
    assert "1 of 2 allocated" in top and "holder" not in top
    for line in ("node status", "node pool nodes default"):
        assert re.search(r"2 x .+ \(1 free\)", " ".join(stranger(f"{line} -token {member.root.token}").out.split()))
    assert "GPUs" not in member("node status", program="nomad").out


@cases(
    "columns, cell",
    a_node_that_is_down=({"Status": ["down"], "GPUModels": ["8 x A100"]}, "8 x A100"),
    a_ready_node=({"GPUModels": ["8 x A100"]}, "8 x A100 (5 free)"),
    a_node_without_gpus=({"GPUs": [0], "GPUModels": [""]}, "0"),
)
def test_the_gpus_of(member, monkeypatch, columns, cell):
    usual = {"ID": [member.client.nodes()[0]["ID"]], "Status": ["ready"], "GPUs": [8], "GPUsReserved": [3]}
    respond(monkeypatch, "/v1/ui/capacity", {"Columns": usual | columns})
    assert rows(member("node status").out)[0]["GPUs"] == cell


def test_hidden_allocations_count_except_under_the_name_nomad_and_leave_the_utilization_unknown(member, monkeypatch):
    respond(monkeypatch, "/v1/node/.*/allocations", [])
    respond(monkeypatch, "/v1/ui/node/.*", with_fields(Hidden=[[100, 200, 300], [1, 2, 3]]))
    line = f"node status {member.client.nodes()[0]['ID']}"
    shown, of_nomad = member(line).out, member(line, program="nomad").out
    allocated = r"Alloc Count\n(\d+)/\d+ MHz +(\d+) \w+/.+? {2,}(\d+) \w+/.+? {2,}(\d+)\n"
    assert re.search(allocated, shown).groups() == ("101", "202", "303", "2")
    assert re.search(allocated, of_nomad).groups() == ("0", "0", "0", "0")
    assert ["Allocation Resource Utilization" in text for text in (shown, of_nomad)] == [False, True]


def test_what_ray_holds_is_allocated_and_a_node_that_is_down_offers_nothing(member, monkeypatch):
    def beside_a_lost_node(nodes):
        nodes[0]["ReservedResources"]["Ray"] = {"CPU": 7700, "MemoryMB": 1}
        return [*nodes, {**nodes[0], "ID": "lost", "Status": "down"}]

    respond(monkeypatch, "/v1/nodes", beside_a_lost_node)
    respond(monkeypatch, "/v1/ui/capacity", lambda data: {"Columns": data["Columns"] | {"Allocations": [0]}})
    assert re.search(r"7\.7 GHz of 20(\.0)? GHz", member("top -n 1").out)


MEMORY = {"IntNumeratorVal": 1, "IntDenominatorVal": 8, "Unit": "MiB"}


@cases(
    "device, cells",
    a_summary=({"Summary": {"StringVal": "up"}}, ("up", "-")),
    a_summary_that_is_the_memory=(
        {"Summary": MEMORY, "Stats": {"Attributes": {"Memory state": MEMORY}}},
        ("-", "1/8 MiB"),
    ),
    an_idle_gpu=({"Summary": MEMORY, "Stats": {"Attributes": {"GPU utilization": {"IntNumeratorVal": 0}}}}, ("0", "-")),
)
def test_the_utilization_and_memory_of(device, cells):
    (row,) = device_rows([{"Vendor": "a", "Type": "b", "Name": "c", "InstanceStats": {"d": device}}], {})
    assert row[3:5] == cells


def test_usage_has_the_stored_cached_and_unfinished_bytes_of_each_namespace(member, monkeypatch):
    request = orch.Client.request

    def with_storage(client, method, path, body, params):
        reply = request(client, method, path, body, params)
        size = 2 if params.get("caches") else 3 if params.get("unfinished") else 1
        return reply._replace(data={member.namespace: size}) if path == "/v1/usage/storage" else reply

    assert "Unfinished" not in member("usage").out
    monkeypatch.setattr(orch.Client, "request", with_storage)
    (account,) = json.loads(member("usage -json").out)["Namespaces"]
    assert [account[f"{name}Bytes"] for name in ("Stored", "Cached", "Unfinished")] == [1, 2, 3]
    assert member("usage").out.endswith(f"Unfinished uploads: {member.namespace} 3 B\n")
