"""Writes the fixtures of this checkout's format: data directories with Python runs, a history archive and a snapshot.

Run as root in the checkout:

    python -m tests.compat.pin tests/compat/NAME
"""

import asyncio
import gzip
import hashlib
import shutil
import sqlite3
import sys
import tarfile
import urllib.request
from pathlib import Path

import msgspec
import zstandard

import orch
from orch.actors.wiring.duties import OPTIONAL, serve_endpoints, start_duties
from orch.core.state.workloads.job_history import history_of_job
from orch.model.command import ClusterMetadata, DegradedJobsUpdate
from orch.model.encoding.codec import to_json
from orch.model.jobs.webhook import DegradedJob
from orch.model.serving.endpoints import token_digest
from orch.model.spec.load import load
from orch.model.tenants.usage import DAY
from orch.sdk.client.async_client import AsyncClient
from orch.sdk.client.sync_client import Client
from tests.compat.pin_run_data import RunRecorder
from tests.compat.pin_run_kinds import OWN_ORCH, put_images
from tests.support.cluster import until
from tests.support.many_chunks import queue_with_upload, shards
from tests.support.pinned_jobs import JOBS
from tests.support.regions import local_regions

HOME = Path("/tmp/orch-fixture")
TIMEOUT = 120


async def add_owned_job(cluster, client):
    """A job has an owner only if a team's member has submitted the job."""
    rules = 'namespace "default" { policy = "write" }'
    await client.put("/v1/acl/policy/team-default", {"Name": "team-default", "Rules": rules})
    wanted = {"Name": "default/member", "Type": "client", "Policies": ["team-default"]}
    member = AsyncClient(cluster.address, token=(await client.put("/v1/acl/token", wanted)).data["SecretID"])
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "/bin/true"}}
    job = {"ID": "owned", "Type": "batch", "ParameterizedJob": {}, "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    async with member:
        await member.put("/v1/jobs", {"Job": job})
    assert cluster.server.state().job("default", "owned").owner == "default/member"


async def fill(cluster, client):
    """Write at least one row to every table. The server takes a snapshot halfway, so the log holds the rest."""
    state = cluster.server.state

    def completed(name):
        return sum(one.client_status == "complete" and one.job_id == name for one in state().allocs())

    async def run(name, version=""):
        source = f'job "{name}" {{\n{JOBS[name].replace("VERSION", version)}\n}}'
        submission = {"Source": source, "Format": "hcl2"}
        await client.put(
            "/v1/jobs", {"Job": load(source).to_json(), "Submission": submission}, idempotency_token=name + version
        )

    limit = {
        "Region": "global",
        "Borrow": True,
        "RegionLimit": {"CPU": 100, "DiskMB": 5000, "Devices": [{"Name": "gpu", "Count": 0.5}]},
    }
    await client.put("/v1/quota", {"Name": "small", "Limits": [limit]})
    team = {"Name": "team", "Description": "Forschung ü", "Quota": "small", "FairShareWeight": 2}
    policy = {"MaxPriority": 80, "MaxRunDuration": DAY, "RequiredMeta": ["owner"], "MaxStoredBytes": 1 << 30}
    await client.put("/v1/namespace/team", team | {"Policy": policy})
    await client.put("/v1/node/pool/gpu", {"Name": "gpu"})
    await client.put("/v1/var/db", {"Path": "db", "Items": {"password": "sesame"}})
    await client.put("/v1/var/db?lock-acquire", {"Lock": {"TTL": "24h"}})
    await client.put("/v1/acl/policy/read", {"Name": "read", "Rules": 'namespace "*" { policy = "read" }'})
    await client.put("/v1/acl/role", {"Name": "readers", "Policies": [{"Name": "read"}]})
    await client.put("/v1/acl/token", {"Type": "client", "Roles": [{"Name": "readers"}]})
    config = {"JWKSURL": "http://127.0.0.1:1/keys", "BoundAudiences": ["orch"]}
    method = {"Name": "sso", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config}
    await client.put("/v1/acl/auth-method", method)
    await client.put("/v1/acl/binding-rule", {"AuthMethod": "sso", "BindType": "role", "BindName": "readers"})
    await client.put("/v1/acl/token/onetime")
    revoked = (await client.put("/v1/acl/token", {"Type": "management", "Global": True})).data
    await client.delete(f"/v1/acl/token/{revoked['AccessorID']}")
    await client.put("/v1/operator/scheduler/configuration", {"SchedulerAlgorithm": "spread"})
    await client.put(
        "/v1/operator/autopilot/configuration", (await client.get("/v1/operator/autopilot/configuration")).data
    )
    await client.request(
        "POST", "/v1/client/metadata", {"Meta": {"rack": "r7"}}, {"node_id": next(iter(state().nodes())).id}
    )
    await run("plugin")
    await until(lambda: [one.nodes_healthy for one in state().csi_plugins()] == [1])
    yesterday = cluster.server.clock.now() - DAY  # so that a day of usage has ended
    await cluster.server.replica.propose(ClusterMetadata(cluster_id=state().cluster_id, accounting_start=yesterday))
    capability = {"AccessMode": "single-node-writer", "AttachmentMode": "file-system"}
    volume = {"ID": "data", "PluginID": "hostpath", "RequestedCapabilities": [capability]}
    await client.put("/v1/volume/csi/data/create", {"Volumes": [volume]})
    await client.put("/v1/volume/host/create", {"Volume": {"Name": "scratch", "PluginID": "mkdir"}})
    await until(lambda: [one.state for one in state().rows("host_volumes").values()] == ["ready"])
    await cluster.server.replica._saver.want()
    for name in ("web", "nightly", "worker", "gang", "held", "publisher", "reader", "everywhere", "overflow"):
        await run(name)
    await run("crowded")
    await until(lambda: any(one.lacks_capacity for one in state().deployments()))
    await run("sick")
    await until(lambda: any(group.verdict for one in state().deployments() for group in one.task_groups.values()))
    await run("single", "0")
    await until(lambda: [one.client_status for one in state().allocs_by_job("default", "single")] == ["running"])
    await run("single", "1")
    await until(lambda: any(one.held_for for one in state().allocs()))
    await client.put("/v1/webhook/team", {"URL": "http://127.0.0.1:1"})
    await run("watched")
    degraded = DegradedJob(namespace="default", job_id="watched", reason="missing", message="0 of 1 run")
    await cluster.server.replica.propose(DegradedJobsUpdate(time=cluster.server.clock.now(), degraded=(degraded,)))
    await client.put("/v1/job/worker/dispatch", {"Payload": "aW5wdXQ="})
    for version in range(8):
        await run("report", str(version))
        await until(lambda done=version + 1: completed("report") == done)
    await until(lambda: all(map(state().rows, ("service_registrations", "rollout_parts", "overflow_offers"))))
    await client.put("/v1/job/web/scale", {"Target": {"Group": "g"}, "Message": "a note"})
    await until(
        lambda: [one.status for one in state().rows("deployment").values() if one.job_id == "web"] == ["successful"]
    )


async def add_endpoint(client):
    """The replica fits on no node, so no relay starts."""
    for name in ("chat", "yielding"):
        await client.put("/v1/jobs", {"Job": load(f'job "{name}" {{\n{JOBS[name]}\n}}').to_json()})
    await client.put("/v1/endpoint/chat/token/laptop", {"Digest": token_digest("sesame")})


async def purge_a_running_job(cluster, client):
    """Its allocation has a row only until the task has stopped, so this comes last."""
    state = cluster.server.state
    await client.put("/v1/jobs", {"Job": load(f'job "purged" {{\n{JOBS["purged"]}\n}}').to_json()})
    await until(lambda: [one.client_status for one in state().allocs_by_job("default", "purged")] == ["running"])
    await client.delete("/v1/job/purged", purge=True)


def run_python(address, token):
    """Run a function, a map with a failing call, a script, and two calls of a kept worker. Returns their job IDs."""
    cluster = orch.connect(address, token)
    small = {"cpu": 10, "memory": "200MiB"}

    @orch.function(cluster=cluster, **small)
    def invert(number):
        return {"inverse": 1 / number, "text": "Größe", "raw": b"\x00\xff"}

    project = HOME / "project"
    project.mkdir()
    (project / "train.py").write_text("import sys\nprint('trained for', sys.argv[1])\n")
    runs = {"function": invert.submit(4), "map": invert.map([1, 0, 2], max_parallel=2)}
    runs["script"] = orch.run_script(project / "train.py", "3 epochs", working_dir=project, **small)
    runs["function"].result(TIMEOUT)
    runs["map"].results(TIMEOUT, return_errors=True)
    runs["script"].wait("complete", timeout=TIMEOUT)

    @orch.function(cluster=cluster, keep_warm="5s", **small)
    def double(number):
        print("doubling", number)
        return 2 * number

    calls = [double.submit(number) for number in (1, 2)]
    assert [(call.id, call.result(TIMEOUT)) for call in calls] == [(calls[0].id, 2), (calls[0].id, 4)]
    runs["kept"] = calls[0]
    return {kind: run.id for kind, run in runs.items()}


def name_data(address, token):
    """Put a version, and publish another name from it. Returns the run's ID."""
    cluster = orch.connect(address, token)
    project = HOME / "named"
    project.mkdir()
    (HOME / "text").write_text("to be or not to be")
    cluster.data.put("corpus", HOME / "text")
    (project / "train.py").write_text("open('weights', 'w').write(open('data/text').read().upper())\n")
    settings = {"inputs": ["corpus:data"], "publish": ["model:weights"], "cpu": 10, "memory": "200MiB"}
    run = orch.run_script(project / "train.py", working_dir=project, **settings)
    run.wait("complete", timeout=TIMEOUT)
    cluster.data.tag("model", "best")
    record_origins(cluster, project)
    cluster.data.share("model", "team")
    put_images(cluster, HOME / "images")
    return run.id


def record_origins(cluster, project):
    """Store a version with a warning, a resumed lineage, a former publication, and a resume that waits."""
    settings = {"cluster": cluster, "working_dir": project, "cpu": 10, "memory": "200MiB", "inputs": ["corpus:data"]}
    (project / "mixed").mkdir()
    (project / "mixed/uploaded").write_text("uploaded")

    def run(script, **more):
        return orch.run_command("sh", "-ec", script, checkpoint="saves", **settings, **more)

    first = run("echo 1 > saves/step; echo new > mixed/new", publish=["mixed:mixed"]).wait("complete", timeout=TIMEOUT)
    middle = run("true", after=first).wait("complete", timeout=TIMEOUT)
    last = run("cp saves/step step", after=middle, resume=first, publish=["step:step"])
    last.wait("complete", timeout=TIMEOUT)
    middle.stop(purge=True)
    cluster.data.put("later", f"job:{first.id}:mixed", base="corpus")
    cluster.data.note("later", "Größe", meta={"loss": 0.5})
    unplaced = run("true", constraint=[orch.Constraint("${meta.absent}", "=", "1")])
    run("true", after=unplaced, resume=unplaced)


def rows_of(state):
    return {name: [to_json(row) for row in state.rows(name).values()] for name in state.table_names()}


def archive(directory, path):
    """The directory without sockets and mounted volumes. Log segments are mostly zeros, which compress to nothing."""
    # A long window finds the task program again in each allocation's directory.
    parameters = zstandard.ZstdCompressionParameters.from_level(12, window_log=27, enable_ldm=True)
    compressor = zstandard.ZstdCompressor(compression_params=parameters)
    with zstandard.open(path, "wb", compressor) as packed, tarfile.open(fileobj=packed, mode="w|") as tar:
        tar.add(directory, ".", filter=lambda entry: None if "spare" in entry.name else entry)


async def record(out):
    if HOME.exists():  # another pin may be running there, and would silently lose its store
        sys.exit(f"{HOME} exists: wait for the pin that uses it, or delete the directory")
    (HOME / "archive").mkdir(parents=True)
    plugin = HOME / "plugin"
    plugin.write_text(f"#!/bin/sh\ncd {Path.cwd()}\nexec {sys.executable} -m tests.support.csi_plugin {HOME}/storage\n")
    plugin.chmod(0o755)
    options = {"cloud.metadata_url": "off", "driver.denylist": "docker,podman,java,qemu,exec"}
    acl = {"acl_enabled": "1", "authoritative_region": "global"}
    async with local_regions(HOME) as world:
        cluster = await world.start("global", options={**acl, "archive.url": str(HOME / "archive")})
        start_duties(cluster.server, [duty for duty in OPTIONAL if duty is not serve_endpoints])  # starts no ingress
        cluster.start_scheduler("scheduler-1")
        cluster.start_node("n1", options=options, network_interface="lo", host_volumes=(OWN_ORCH,))
        await until(lambda: [one.status for one in cluster.server.state().nodes()] == ["ready"])
        anonymous = AsyncClient(cluster.address)
        token = (await anonymous.put("/v1/acl/bootstrap")).data["SecretID"]
        await world.start("eu", options={**acl, "acl.replication_token": token})
        await world.join("eu", "global", token)
        client = AsyncClient(cluster.address, token=token)
        recorder = RunRecorder(cluster, token, HOME / "runs")
        await recorder.add_history()
        await fill(cluster, client)
        await add_owned_job(cluster, client)
        await add_endpoint(client)
        await recorder.add_runs()
        await asyncio.to_thread(queue_with_upload, Client(cluster.address, token), "sharded", shards(range(300)))
        runs = await asyncio.to_thread(run_python, cluster.address, token)
        publisher = await asyncio.to_thread(name_data, cluster.address, token)
        await until(lambda: history_of_job(cluster.server.state(), "default", publisher))
        await client.put("/v1/history/keep", job=publisher)
        await until(lambda: all(cluster.server.state().job("default", one).status == "dead" for one in runs.values()))
        await until(lambda: cluster.server.state().rows("data_clock"), timeout=600)
        await purge_a_running_job(cluster, client)
        request = urllib.request.Request(f"{cluster.address}/v1/operator/snapshot", headers={"X-Nomad-Token": token})
        index = None
        while index != cluster.server.state().index:  # until no write falls between the snapshot and the rows
            index = cluster.server.state().index
            snapshot = await asyncio.to_thread(lambda: urllib.request.urlopen(request).read())
        tables = rows_of(cluster.server.state())  # nothing else runs until the archives are written
        (out / "cluster.snap").write_bytes(snapshot)
        archive(cluster.folder / "server-1", out / "server.tar.zst")
        archive(cluster.folder / "n1", out / "node.tar.zst")
        archive(HOME / "archive", out / "archive.tar.zst")
        with sqlite3.connect(f"file:{cluster.folder}/n1/node.db?mode=ro", uri=True) as database:
            kinds = dict(database.execute("SELECT kind, count(*) FROM records GROUP BY kind"))
        expected = {"token": token, "tables": tables, "node_rows": kinds, "runs": runs, "run_data": recorder.expected()}
        (alloc,) = cluster.server.state().allocs_by_job("default", runs["script"])  # an upload of this process
        program = cluster.folder / f"n1/alloc/{alloc.id}/main/local/lib/orch_task.zip"
        expected["task_program"] = hashlib.sha256(program.read_bytes()).hexdigest()
        (out / "expected.json.gz").write_bytes(gzip.compress(msgspec.json.encode(expected), mtime=0))
        print("empty tables:", [name for name, rows in tables.items() if not rows], "node rows:", kinds)
        await asyncio.gather(client.close(), anonymous.close())


if __name__ == "__main__":
    output = Path(sys.argv[1])
    output.mkdir(exist_ok=True)
    asyncio.run(record(output))
    shutil.rmtree(HOME, ignore_errors=True)
