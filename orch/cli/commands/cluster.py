"""`orch up`, `orch down`, `orch dev` and `operator raft recover`: the commands that join Ray."""

from __future__ import annotations

import json
import signal
import threading
import time
from functools import partial
from typing import Final

from orch import cluster
from orch.cli.command import Call, command, option, switch
from orch.cli.commands.access.contexts import warn_of_overrides
from orch.cli.display.render import table
from orch.cli.failure import Failure
from orch.cluster import securing
from orch.cluster.connection import NoRayCluster
from orch.cluster.planning import check_changes
from orch.common.protocols.messages import LeaveHost
from orch.config.files import Setting, load
from orch.config.files.joins import RETRY_JOIN, unsupported_join, with_region_joins
from orch.config.files.layers import ACL, META, OPTION, SERVER_OPTION, is_agent_only, to_settings
from orch.config.settings.records import DEFAULT_DATA_DIR, FakeNodeSettings
from orch.model.errors import UserError
from orch.model.spec.files.durations import parse_duration
from orch.sdk.client import api
from orch.sdk.client.contexts import Contexts
from orch.sdk.client.sync_client import Client

ADDRESS: Final = option("address", "Address of the Ray head. Overrides RAY_ADDRESS.", "auto", "address")
OPTIONS: Final = (
    option("region", "Name of a new cluster's region. The name cannot change later.", "global", "name"),
    option("authoritative-region", "Region from which ACL objects, namespaces and node pools replicate.", "", "name"),
    option("retry-join", "API address of another region, to join until the join succeeds. Repeatable.", (), "address"),
    option("config", "Configuration file or directory, in Nomad's agent format. Repeatable.", (), "path"),
    switch("acl", "Require tokens, as every new cluster does. -acl=false opens the cluster to all on its loopback."),
    option("option", "Node option. Repeatable.", (), "key=value"),
    option("server-option", "Server option. Repeatable.", (), "key=value"),
)
MAX_FAKE_NODES: Final = 1_000_000

_SETTINGS: Final = {
    **{name.replace("_", "-"): name for name in ("servers", "data_dir", "http_host", "http_port", "schedulers")},
    **{name.replace("_", "-"): name for name in ("region", "datacenter", "node_class", "node_pool")},
    "authoritative-region": f"{SERVER_OPTION}authoritative_region",
    "keyring-file": f"{SERVER_OPTION}keyring_file",
    "raft-multiplier": f"{SERVER_OPTION}raft_multiplier",
}
_SWITCHES: Final = {"acl": ACL, "raw-exec": f"{OPTION}driver.raw_exec.enable"}
_MAPS: Final = {"meta": META, "option": OPTION, "server-option": SERVER_OPTION}


@command(
    "[options]",
    ADDRESS,
    option("servers", "Servers of a new cluster: 1, 3, 5 or 7. Default: 3 with three lasting hosts, or 1.", value="n"),
    option("data-dir", "Data directory on each host.", DEFAULT_DATA_DIR, "path"),
    option("http-host", "Address on which the HTTP API listens.", "127.0.0.1", "ip"),
    option("http-port", "Port of the HTTP API.", 4646, "port"),
    option("datacenter", "Datacenter of hosts that set none.", "dc1", "name"),
    option("node-class", "Node class of hosts that set none.", "", "name"),
    option("node-pool", "Node pool of hosts that set none.", "default", "name"),
    option("meta", "Metadata for all nodes. Repeatable.", (), "key=value"),
    *OPTIONS,
    option("unset", "Return a stored setting to its default; `orch config show` lists them. Repeatable.", (), "name"),
    option("schedulers", "Number of schedulers per server.", 1, "n"),
    option("keyring-file", "File on each server's host with the key that encrypts the root keys.", "", "path"),
    option("raft-multiplier", "Factor from 1 to 10 for Raft's timeouts, for slow networks.", 1, "n"),
    switch("secure", "Open the API to other hosts with mutual TLS, and store your credentials."),
    switch("raw-exec", "Enable the raw_exec driver, which runs tasks without isolation."),
    switch("new", "Create a new, empty cluster even if hosts have data of a cluster whose servers are missing."),
    switch("skip-invalid-hosts", "Warn about hosts with an invalid file, label or version, and start the others."),
    is_remote=False,
)
def up(call: Call) -> None:
    """Start orch on the running Ray cluster, or change its settings.

    Settings are stored: a flag changes only what it names, and a bare `orch up` brings the cluster back as it was.
    On a running cluster, actors whose settings changed restart, servers one at a time and node agents in waves, and
    tasks keep running. Each host may override settings in /etc/orch/*.hcl or with Ray labels.

    Example:
      $ orch up -secure
      $ orch up -config cluster.hcl
      $ orch up -unset meta.rack
    """
    changes = cluster.Changes(
        flags=_flags(call),
        config_paths=call.texts("config"),
        unset=call.texts("unset"),
        is_new=call.on("new"),
        skips_invalid_hosts=call.on("skip-invalid-hosts"),
    )
    if call.has("secure") and not call.on("secure"):
        raise Failure("-secure=false turns nothing off: use -acl=false or -server-option tls.http=0")
    check_changes(changes)
    cluster.connect(call.text("address"))
    signal.signal(signal.SIGTERM, signal.SIG_DFL)  # Ray's handler prints a stack trace
    context = ""
    if call.on("secure"):
        _say(call, "issuing certificates")
        changes, context = securing.prepare(changes, call.environment)
    running = cluster.up(changes=changes, progress=partial(_say, call), warn=partial(_warn, call))
    call.say(f"{len(running.servers)} server(s), {len(running.nodes)} node(s)")
    call.say(f"API: {running.address}")
    call.say(f"ACLs: {'on' if running.has_acl else 'off (-acl enables them)'}")
    call.say(f"raw_exec: {'on' if running.has_raw_exec else 'off (-raw-exec enables it)'}")
    call.say(f"Data: {running.data_dir}")
    if context:
        securing.finish(context, running.address, call.environment)
        directory = Contexts(call.environment).directory / context
        call.say(f"Context: {context}. Back up {directory}: it has the management token and the CA's key")
        warn_of_overrides(call)


def _flags(call: Call) -> dict[str, Setting]:
    """The settings that the command line names."""
    layer = {
        key: Setting(value=call.text(name), source=f"flag -{name}") for name, key in _SETTINGS.items() if call.has(name)
    }
    for name in filter(call.has, _MAPS):
        for text in call.texts(name):
            key, equals, value = text.partition("=")
            if not key or not equals:
                raise Failure(f"-{name} must be key=value, not {text!r}")
            layer[_MAPS[name] + key] = Setting(value=value, source=f"flag -{name}")
    if call.has("retry-join"):
        if reasons := list(filter(None, map(unsupported_join, call.texts("retry-join")))):
            raise Failure(f"-retry-join: {reasons[0]}")
        layer[RETRY_JOIN] = Setting(value=",".join(call.texts("retry-join")), source="flag -retry-join")
    for name in filter(call.has, _SWITCHES):
        layer[_SWITCHES[name]] = Setting(value=str(int(call.on(name))), source=f"flag -{name}")
    return layer


@command(
    "[options]",
    ADDRESS,
    switch("stop-tasks", "Stop all tasks too. By default they keep running without orch."),
    option("host", "Drain this host and stop only its node agent.", value="name or address"),
    option("deadline", "With -host: how long allocations may take to migrate; 0 means no limit.", "1h", "duration"),
    switch("force", "With -host: stop the host's allocations at once."),
    switch("ignore-system", "With -host: leave the allocations of system jobs running."),
    is_remote=False,
)
def down(call: Call) -> None:
    """Stop orch's actors. Ray keeps running, and `orch up` brings back the same cluster with the same settings.

    Use -host before you shut a host down. Its node is eligible again as soon as its agent is back.

    Example:
      $ orch down -stop-tasks
      $ orch down -host 10.0.0.3 -deadline 10m
    """
    if call.text("host"):
        _leave(call)
        return
    if unused := [name for name in ("force", "ignore-system") if call.on(name)]:
        raise Failure(f"-{unused[0]} applies to one host: name the host with -host")
    _connect_to_stop(call)
    stopped = cluster.down(stop_tasks=call.on("stop-tasks"), progress=partial(_say, call))
    call.say(f"stopped {len(stopped)} actor(s)" if stopped else "orch does not run on this Ray cluster")


def _connect_to_stop(call: Call) -> None:
    try:
        cluster.connect(call.text("address"))
    except NoRayCluster as error:
        raise UserError(
            f"no Ray cluster responds at {call.text('address')!r}, so nothing was stopped. Run this command on a host "
            "of the cluster, or name its head with -address. If the head is lost, stop and start Ray on all hosts, "
            "which also ends orch's actors. Ctrl-C stops `orch dev`"
        ) from error


def _leave(call: Call) -> None:
    if call.on("stop-tasks"):
        raise Failure("-stop-tasks stops the tasks of all hosts; with -host they migrate, at once with -force")
    try:
        deadline = -1 if call.on("force") else parse_duration(call.text("deadline"))
    except ValueError:
        deadline = None
    if deadline is None or (deadline < 0 and not call.on("force")):
        raise Failure(f"-deadline must be a duration such as 30s or 1h, not {call.text('deadline')!r}")
    _connect_to_stop(call)
    how = LeaveHost(deadline=deadline, ignore_system_jobs=call.on("ignore-system"))
    host = cluster.leave(call.text("host"), how, progress=partial(_say, call))
    call.say(f"{host} has left: `ray stop` may follow there. `ray start` or `orch up` brings it back")


@command(
    "[options]",
    option("http-port", "Port of the HTTP API, on loopback.", 4646, "port"),
    option("data-dir", "Keep the data here, and also the settings and the running tasks.", value="path"),
    switch("temporary", "Start empty, and delete all data at the end."),
    option("fake-nodes", "Add this many fake nodes, which only simulate their tasks.", 0, "n"),
    *OPTIONS,
    is_remote=False,
)
def dev(call: Call) -> None:
    """Run a whole cluster on this machine until Ctrl-C.

    It listens on loopback, enables the raw_exec driver, and does not read /etc/orch. Ctrl-C stops its tasks. Jobs,
    results and named data stay for the next start with the same region and port; the command prints their directory.

    Example, in two terminals:
      1$ orch dev
      2$ orch job run examples/workers.hcl

    With -fake-nodes you can try a large cluster on a small machine. Fake nodes offer all drivers. Tasks of
    mock_driver follow their configuration; other tasks start at once, and batch tasks run for 5 seconds.
    """
    started = time.monotonic()
    fake_nodes = call.number("fake-nodes")
    if not 0 <= fake_nodes <= MAX_FAKE_NODES:
        raise Failure(f"-fake-nodes must be between 0 and {MAX_FAKE_NODES}, not {fake_nodes}")
    if call.on("temporary") and call.has("data-dir"):
        raise Failure("-temporary deletes the data, and -data-dir keeps the data: pass only one of them")
    layer = {**_dev_files(call), **_flags(call)}
    data_dir = layer.pop("data_dir").value if "data_dir" in layer else ""
    settings = to_settings(layer)
    cluster.check_settings(settings)
    _say(call, "starting Ray, a server, a scheduler and a node")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that SIGTERM during the start cleans up too
    temporary = call.on("temporary") and not data_dir
    with cluster.dev(settings, data_dir=data_dir, temporary=temporary, has_fake_nodes=fake_nodes > 0) as running:
        if fake_nodes:
            fake_settings = FakeNodeSettings(actor="fleet", servers=("server-1",), size=fake_nodes)
            cluster.start_fake_nodes(fake_settings, progress=partial(_say, call))
        stop = threading.Event()
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda *_: stop.set())
        call.say(f"ready after {time.monotonic() - started:.1f} s: {running.address}")
        call.say(f"web UI: {_ui_link(running)}")
        if context := Contexts(call.environment).current():
            _warn(call, f'commands use the context "{context}": for this cluster, set ORCH_ADDR={running.address}')
        call.say("its data is deleted at the end" if temporary else f"its data is kept in {running.data_dir}")
        call.say("press Ctrl-C to stop it" + ("; tasks keep running" if data_dir else " with all its tasks"))
        while not stop.wait(1.0):  # signals are handled only between waits
            continue
        _say(call, "stopping")


def _ui_link(running: cluster.Running) -> str:
    """The link signs one browser in, within ten minutes. With TLS, this process may lack the certificates to ask."""
    if not running.has_acl or running.address.startswith("https:"):
        return f"{running.address}/ui/"
    secret = api.put_acl_token_onetime().send(Client(running.address))["OneTimeToken"]["OneTimeSecretID"]
    return f"{running.address}/ui/?ott={secret} (works once; later, run `orch ui`)"


def _dev_files(call: Call) -> dict[str, Setting]:
    config = load(call.texts("config"))
    for warning in config.warnings:
        _warn(call, warning)
    values = with_region_joins(config.values, has_agent=False)
    for key, one in values.items():
        is_role = key in ("servers", "server.enabled", "client.enabled") and one.value != "1"
        if is_role or is_agent_only(key):
            _warn(call, f"{one.source}: {key} is ignored: a dev cluster is one server and one node on its own Ray")
    return values


@command(
    "[options] <peers file>",
    ADDRESS,
    option("data-dir", "Data directory on each host. By default the directory used last.", "", "path"),
    switch("yes", "Recover. Without this flag, only print what would happen."),
    takes=(1, 1),
    is_remote=False,
)
def recover(call: Call) -> None:
    """Form a new Raft peer set from the surviving servers, after quorum was lost permanently.

    Use this only when no leader can be elected. Writes that only the lost servers had are lost. The file lists the
    servers to keep; their hosts must have joined Ray. The directories of other servers are archived.

    Example:
      $ cat peers.json
      [{"id": "2"}, {"id": "3"}]
      $ orch down
      $ orch operator raft recover peers.json          # dry run
      $ orch operator raft recover -yes peers.json
      $ orch up
    """
    voters, learners = _peers(call.args[0])
    cluster.connect(call.text("address"))
    rows: list[tuple[object, ...]] = [("Server", "Host", "Action", "Last entry")]
    for one in cluster.recover(
        call.text("data-dir"), voters, learners, is_sure=call.on("yes"), warn=lambda text: _warn(call, text)
    ):
        last = f"{one.last[1]} of term {one.last[0]}" if one.last[1] else "-"
        rows.append((one.id, one.host, "kept" if one.is_kept else "archived", last))
    call.say(table(rows))
    if not call.on("yes"):
        call.say("Nothing was changed; add -yes to apply")
        return
    call.say("Start them with `orch up`")
    call.say(
        "Lost nodes then count as ready until failover_heartbeat_ttl has passed. To replace a node's tasks sooner, run "
        "`orch operator api -X PUT /v1/node/ID/purge`"
    )


def _peers(name: str) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """The voters and non-voters in a peers file."""
    from orch.cli.files.hcl_file import read_text

    try:
        listed = json.loads(read_text(name))
        ids = [(int(one["id"]), bool(one.get("non_voter", False))) for one in listed]
    except ValueError, TypeError, KeyError, AttributeError:
        raise Failure(f'{name} must be a list like [{{"id": "2"}}, {{"id": "3", "non_voter": true}}]') from None
    voters = tuple(server for server, is_reader in ids if not is_reader)
    if not voters or len({server for server, _ in ids}) < len(ids):
        raise Failure(f"{name} must name at least one voter, and each server once")
    return voters, tuple(server for server, is_reader in ids if is_reader)


def _say(call: Call, text: str) -> None:
    call.warn(f"==> {text}")


def _warn(call: Call, text: str) -> None:
    call.warn(f"WARNING: {text}")
