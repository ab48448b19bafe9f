"""On a terminal every table fits the width and loses no text. A pipe gets one line for each row."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from orch import Cluster
from orch.cli import tree
from orch.cli.display.columns import fitted
from orch.cli.display.render import NONE
from orch.cli.display.terminal import Output
from orch.model.serving.endpoints import token_digest
from orch.sdk.client.contexts import Context, Contexts
from tests.support.cli import Run, use_terminal
from tests.support.forecasts import prompt_forecasts as prompt_forecasts
from tests.support.history import HistoryCluster, batch, world_of
from tests.support.serving import endpoint_job, ingresses
from tests.support.wait import wait_until

LONG = "language-model-pretraining-ablation-2026"
PROSE = "Everything that the pretraining team runs on the large GPUs, including the nightly sweeps and their evaluation"
SERVICE, FAILED, WAITING, ENDPOINT = (f"{LONG}-{kind}" for kind in ("service", "failed", "waiting", "endpoint"))
LISTINGS = (
    "acl auth-method list", "acl binding-rule list", "acl policy list", "acl role list", "acl token list",
    "alloc checks {alloc}", "alloc fs {alloc}", "alloc status -stats {alloc}", "alloc status -verbose {alloc}",
    "context list", "data list", f"data show {LONG}", "endpoint list", f"endpoint status {ENDPOINT}",
    "deployment list", "deployment list -verbose", "deployment status -verbose {deployment}",
    f"eval explain {WAITING}", "eval list", "eval list -verbose", "eval status -verbose {eval}",
    f"job allocs {SERVICE}", f"job deployments {SERVICE}", f"job scaling-events -verbose {SERVICE}",
    "job list", "job status -namespace *", f"job status {FAILED}", f"job status -verbose -evals {SERVICE}",
    "ls", "namespace list", f"node pool jobs {LONG}", f"node pool nodes {LONG}", "node pool list",
    "node status", "node status -verbose -allocs -os", "node status -verbose {node}",
    "operator autopilot health", "operator raft list-peers", "operator root keyring list -verbose",
    "overview", "plugin status", "queue", "queue -forecast", "quota list", f"quota status {LONG}",
    "scaling policy list -verbose", "server members -verbose", "service list", f"service info -verbose {LONG}",
    "status", "top -n 1", "usage", "var list -out table", "volume claim list", "volume status -verbose", "webhook list",
)  # fmt: skip
NEEDS_A_PLUGIN = {"volume snapshot list"}
SEQUENCE = re.compile(r"\x1b\[[?\d;]*[A-Za-z]")
IN_COLUMNS = re.compile(r"\S  +\S|^    \S")


def fill(world: HistoryCluster, data: Path) -> None:
    put, named = world.client.put, {"Name": LONG, "Description": PROSE}
    limits = [{"Region": "global", "RegionLimit": {"CPU": 100000, "MemoryMB": 100000}}]
    put(f"/v1/quota/{LONG}", {**named, "Limits": limits})
    put(f"/v1/namespace/{LONG}", {**named, "Quota": LONG})
    put(f"/v1/node/pool/{LONG}", named)
    put(f"/v1/acl/policy/{LONG}", {**named, "Rules": 'node { policy = "read" }'})
    put("/v1/acl/role", {**named, "Policies": [{"Name": LONG}]})
    put("/v1/acl/token", {"Name": PROSE, "Type": "client", "Policies": [LONG]})
    method = {"Name": LONG, "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h"}
    config = {"JWKSURL": f"{world.address}/.well-known/jwks.json", "BoundAudiences": ["orch"]}
    put("/v1/acl/auth-method", {**method, "Config": config})
    put("/v1/acl/binding-rule", {"Description": PROSE, "AuthMethod": LONG, "BindType": "policy", "BindName": LONG})
    put(f"/v1/webhook/{LONG}", {"URL": "http://127.0.0.1:9"})
    put(f"/v1/var/{LONG}/{LONG}", {"Items": {"a": "b"}})
    (data / LONG).write_text(PROSE)
    Cluster(world.client).data.put(LONG, data)
    Cluster(world.client).data.tag(LONG, LONG)
    capabilities = [{"AccessMode": "single-node-writer", "AttachmentMode": "file-system"}]
    volume = {"Name": LONG, "PluginID": "mkdir", "NodePool": LONG, "RequestedCapabilities": capabilities}
    put("/v1/volume/host/create", {"Volume": volume})
    group = {
        "Name": LONG,
        "Networks": [{"DynamicPorts": [{"Label": "tensorboard"}]}],
        "Services": [{"Name": LONG, "Provider": "nomad", "PortLabel": "tensorboard", "Tags": [LONG, "a", PROSE]}],
        "Scaling": {"Min": 1, "Max": 2},
        "Update": {"MinHealthyTime": 240 * 10**9},
    }
    world.submit(batch(SERVICE, "exec sleep 300", group=group, Type="service", NodePool=LONG))
    world.submit(batch(WAITING, "true", task={"Resources": {"MemoryMB": 9_000_000}}, NodePool=LONG))
    world.submit({**endpoint_job(ENDPOINT), "NodePool": LONG})
    put(f"/v1/endpoint/{ENDPOINT}/token/{LONG}-{LONG[:14]}", {"Digest": token_digest(LONG)})
    world.finish(batch(FAILED, "exit 3", group={"Name": LONG}, NodePool=LONG))
    put(f"/v1/job/{SERVICE}/scale", {"Target": {"Group": LONG}, "Message": PROSE})
    wait_until(lambda: world.client.get("/v1/services").data and world.client.get("/v1/queue").data)
    wait_until(lambda: world.client.get(f"/v1/job/{ENDPOINT}").data["Stable"], interval=0.1)
    wait_until(lambda: world.client.get(f"/v1/endpoint/{ENDPOINT}").data["URLs"], interval=0.1)


@pytest.fixture
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HistoryCluster]:
    with (
        world_of(tmp_path_factory.mktemp("widths"), {"acl_enabled": "1"}, is_started=False, node_pool=LONG) as made,
        ingresses(made.cluster),
    ):
        fill(made, tmp_path_factory.mktemp("data"))
        yield made


def words(text: str) -> set[str]:
    """Without figures and units, which change between two runs, and without words that may be longer than a line."""
    found = (word.rstrip(":") for word in text.split() if len(word) < 60 and not word.endswith("B"))
    return {word for word in found if (LONG in word or not re.search(r"\d", word)) and word != NONE}


@pytest.mark.slow
def test_every_listing_fits_80_columns(
    world: HistoryCluster, run: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    Contexts(os.environ).save(LONG, Context(address=world.address, namespace=LONG))
    missing = [name for name in tree.COMMANDS if name.endswith(" list") and not any(name in one for one in LISTINGS)]
    assert set(missing) == NEEDS_A_PLUGIN
    monkeypatch.setenv("ORCH_ADDR", world.address)
    monkeypatch.setenv("ORCH_TOKEN", world.token)
    [alloc] = world.client.get(f"/v1/job/{SERVICE}/allocations").data
    deployment = world.client.get(f"/v1/job/{SERVICE}/deployment").data["ID"]
    ids = {"alloc": alloc["ID"], "node": alloc["NodeID"], "eval": alloc["EvalID"], "deployment": deployment}
    use_terminal(monkeypatch)
    monkeypatch.setenv("LINES", "50")
    for listing in LISTINGS:
        line = listing.format(**ids).split()
        monkeypatch.setattr(Output, "isatty", lambda _: False)
        piped = run(*line)
        monkeypatch.setattr(Output, "isatty", lambda _: True)
        shown = run(*line)
        assert (piped.code, shown.code) == (0, 0), (listing, shown.err)
        lines = SEQUENCE.sub("", shown.out).splitlines()
        assert not [one for one in lines if len(one) > 80 and IN_COLUMNS.search(one) and " = " not in one], listing
        if listing.startswith(("top", "queue -forecast")):
            assert not [one for one in lines if len(one) > 80 or "…" in one], listing
        if listing.startswith("top"):  # the screen leaves out rows, and the queue's details
            assert all(name in shown.out for name in (FAILED, WAITING))
        elif listing == "status":  # a terminal gets the columns of `ls`
            assert all(name in shown.out for name in (SERVICE, FAILED, WAITING, ENDPOINT))
        else:
            assert words(piped.out) - {"Cause"} <= words(shown.out), listing
        if listing == "job list":
            assert [len(one) > 80 for one in piped.out.splitlines()] == [True] * 5


def test_a_wide_table_gives_way_step_by_step() -> None:
    rows = [("ID", "Task Group", "Why"), ("a1", "main", "the node has too little memory for this task")]
    assert list(fitted(rows, 80, empty="")) == ["ID  Task Group  Why", f"a1  main        {rows[1][2]}"]
    assert list(fitted(rows, 42, empty="")) == [
        "ID  Task   Why",
        "    Group",
        "a1  main   the node has too little memory",
        "           for this task",
    ]
    assert list(fitted(rows, 36, empty="")) == [
        "ID  Task Group",
        "a1  main",
        "    Why: the node has too little",
        "    memory for this task",
    ]


CELLS = st.text("ab 字", min_size=1, max_size=90).map(str.strip).filter(bool)


@settings(max_examples=30)
@given(st.integers(1, 6).flatmap(lambda count: st.lists(st.tuples(*[CELLS] * count), max_size=3)), st.integers(20, 99))
def test_any_table_fits_and_keeps_its_text(body: list[tuple[str, ...]], width: int) -> None:
    lines = list(fitted([("Long Head",) * max(map(len, body), default=9), *body], width, empty=""))
    assert max(len(line) + line.count("字") for line in lines) <= width
    wanted, found = Counter("".join(cell for row in body for cell in row)), Counter("".join(lines))
    assert (found["b"], found["字"]) == (wanted["b"], wanted["字"])
