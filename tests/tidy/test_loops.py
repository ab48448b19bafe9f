"""Every background loop counts its faults under a label, and a test injects a fault for every label."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Final

from orch.actors.wiring.duties import DUTIES
from orch.common.workers import LOOPS
from tests.support.fault_places import COVERED

SOURCE: Final = Path(__file__).parents[2] / "orch"
PLACES: Final = (
    "actors/node.py", "actors/wiring/duties.py", "actors/hosts/host_watcher.py", "actors/hosts/autoscaler.py",
    "node/ledger/*.py", "server/ray_readings.py",
    "server/leader/*.py", "server/history/*.py", "server/regions/*.py", "server/run_data/store.py",
    "server/serving/*.py", "node/*.py", "node/allocs/*.py", "node/background/*.py", "node/consul/*.py", "node/csi/*.py",
    "node/health/*.py", "node/host/*.py", "node/metering/*.py", "node/processes/*.py", "node/rpc/*.py",
    "node/state/*.py", "node/tasks/*.py", "node/vault/*.py", "node/watchers/**/*.py", "common/rpc/tunnels.py",
    "common/storage/node_db.py",
)  # fmt: skip
"""The code of the leader's duties and of the node's agent."""
LABELS: Final = {
    "actors/hosts/host_watcher.py run": "hosts",
    "node/ledger/keeper.py _decide_forever": "ledger",
    "node/ledger/keeper.py _sync_forever": "ledger",
    "actors/node.py _check_spool": "agent",
    "actors/node.py _park": "agent",
    "actors/node.py _evacuate": "agent",
    "actors/node.py _report_rest": "reporter",
    "actors/node.py _run": "agent",
    "common/rpc/tunnels.py _accept": "agent",
    "common/storage/node_db.py _write_all": "database",
    "node/allocs/reporter.py _run": "reporter",
    "node/background/outbox.py _run": "outbox",
    "node/background/timers.py _run": "worker",
    "node/consul/queries.py _run": "consul",
    "node/consul/upkeep.py _run": "consul",
    "node/node_health.py _keep_tail": "health",
    "node/node_health.py _listen": "health",
    "node/node_health.py _repeat": "health",
    "node/processes/executor.py _check_supervisor": "supervisors",
    "node/processes/executor.py _run": "supervisors",
    "node/rpc/cache_reports.py run": "agent",
    "node/rpc/catalog_cache.py _run": "agent",
    "node/rpc/host_rpc.py _sample_forever": "worker",
    "server/history/keeper.py run": "history",
    "server/history/notifier.py run": "notifications",
    "server/history/uploads.py run": "archive",
    "server/leader/broker_link.py _await_actor": "broker",
    "server/leader/broker_link.py _run": "broker",
    "server/leader/csi_rpc.py _run": "volumes",
    "server/leader/leader.py _run": "heartbeats",
    "server/leader/membership.py _run": "autopilot",
    "server/leader/plan_apply.py _run": "plans",
    "server/leader/scheduler_liveness.py _despite_faults": "liveness",
    "server/leader/scheduler_liveness.py _hold": "liveness",
    "server/leader/stall_watch.py run": "stalls",
    "server/regions/duties.py run": "federation",
    "server/regions/gossip.py run": "federation",
    "server/regions/multiregion.py _run": "multiregion",
    "server/regions/replicator.py run": "federation",
    "server/run_data/store.py run": "blobs",
    "server/serving/endpoint_watch.py run": "endpoints",
    "server/serving/ingress_keeper.py _pass_reports": "endpoints",
    "server/serving/ingress_keeper.py _send_routes": "endpoints",
    "server/serving/ingress_keeper.py run": "endpoints",
}


def nodes() -> Iterator[tuple[str, list[ast.AST]]]:
    for path in (path for place in PLACES for path in SOURCE.glob(place)):
        yield path.relative_to(SOURCE).as_posix(), list(ast.walk(ast.parse(path.read_text())))


def last_name(node: ast.AST) -> str:
    return ast.unparse(node).rpartition(".")[2]


def loops(found: list[ast.AST]) -> set[str]:
    """The functions with a `while` that run in a task or thread of their own."""
    started = set()
    for call in (node for node in found if isinstance(node, ast.Call)):
        if last_name(call.func) == "Thread":
            started |= {last_name(one.value) for one in call.keywords if one.arg == "target"}
        elif last_name(call.func) == "create_task" and isinstance(call.args[0], ast.Call):
            started.add(last_name(call.args[0].func))
    return {
        node.name
        for node in found
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and (node.name in started or (node.name == "run" and isinstance(node, ast.AsyncFunctionDef)))
        and any(isinstance(inner, ast.While) for inner in ast.walk(node))
    }


def labels(found: list[ast.AST]) -> Iterator[str]:
    """The literal labels of faults, and the keys of the tables `watchers` and `duties`."""
    for node in found:
        given: list[ast.expr | None] = []
        if isinstance(node, ast.Call) and last_name(node.func) in ("fault", "containing", "supervised"):
            given += node.args[:1]
        elif isinstance(node, ast.Assign | ast.AnnAssign) and isinstance(node.value, ast.Dict):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            given += node.value.keys if last_name(target) in ("watchers", "duties") else []
        yield from (str(one.value) for one in given if isinstance(one, ast.Constant))


def test_every_loop_has_a_label_and_every_label_an_injected_fault() -> None:
    for module in ("test_faults", "test_background_faults", "test_waiting_faults"):
        import_module(f"tests.metrics.{module}")
    files = list(nodes())
    found = {f"{name} {function}" for name, tree in files for function in loops(tree)}
    assert found == LABELS.keys(), "contain the faults of a new loop, and add the loop to LABELS"
    used = {label for _, tree in files for label in labels(tree)} | set(LOOPS) | set(LABELS.values())
    used |= {duty.fault for duty in DUTIES}
    assert used == COVERED, "inject a fault for a new label in tests/metrics/test_background_faults.py"
