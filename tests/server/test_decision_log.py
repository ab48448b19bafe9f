"""Each decision has one line with its IDs and its reason."""

import logging

import pytest
from msgspec.structs import replace

from orch.actors.wiring.duties import log_decisions, start_duties
from orch.common.logs.lines import FIELDS, as_text, line_of
from orch.core.lifecycle.fake_nodes import fake_node
from orch.core.watchers import nodes
from orch.core.watchers.decisions import decisions
from orch.model.command import NodeRegister
from orch.model.encoding.codec import together
from orch.model.nodes.node import NodeFault
from orch.model.values import HOUR, MINUTE, SECOND
from orch.server import decision_log as decision_log
from tests.support.cluster import local_cluster, until
from tests.support.secured import job_of, secured, shell_task
from tests.support.service_jobs import job, live
from tests.support.small_world import SmallWorld


class Lines(list):
    """The messages and fields of a world's decisions at the default level."""

    def __init__(self, world):
        self._world = world
        world.watchers += (self,)

    def observe(self, events, *, now):
        view = self._world.store.snapshot()
        made = [
            [(one.message, one.fields()) for one in decisions(events, view, with_debug=debug) if one.level != "debug"]
            for debug in (False, True)
        ]
        assert made[0] == made[1], "the shortcut of the default level skips no line"
        self += made[0]

    def tick(self, snapshot, *, now):
        return ()

    def next_wake(self):
        return None

    def of(self, message):
        return [fields for text, fields in self if text == message]


@pytest.fixture
def world():
    made = SmallWorld(3)
    made.ask("job.register", Job=job("web", 3))
    made.run(30 * SECOND)
    return made


def test_a_lost_node_its_allocations_and_its_return(world):
    lines, alloc = Lines(world), live(world)[0]
    world.silent.add(alloc.node_id)
    world.run(2 * MINUTE)
    (down,) = lines.of("node down")
    assert (down["node_id"], down["reason"]) == (alloc.node_id, "Node heartbeat missed")
    assert [one["job"] for one in lines.of("allocation lost") if one["alloc_id"] == alloc.id] == ["web"]
    assert [one["reason"] for one in lines.of("allocation rescheduled") if one["previous"] == alloc.id] == ["lost"]
    world.write(nodes.update_status(world.store.snapshot(), alloc.node_id, "ready", now=world.now, ids=world.ids))
    assert [one["was"] for one in lines.of("node ready")] == ["down"]


def test_a_promotion_and_a_revert(world):
    lines = Lines(world)
    world.ask("job.register", Job=job("web", 3, command="b", canary=1))
    world.run(2 * MINUTE)
    assert [text for text, _ in lines] == ["deployment started", "deployment promoted", "deployment successful"]
    world.ask("job.register", Job=job("web", 3, command="c", config={"start_error": "hunter2"}))
    world.run(3 * MINUTE)
    (failed,) = lines.of("deployment failed")
    assert failed["version"] == 2 and "version 1" in failed["reason"]
    assert [one["version"] for one in lines.of("job reverted")] == [3]
    assert lines.of("allocation failed")[0]["reason"] == "task failure" and "hunter2" not in repr(lines)


def test_a_drain_and_a_quarantine(world):
    lines, alloc = Lines(world), live(world)[0]
    world.ask("node.drain", NodeID=alloc.node_id, DrainSpec={"Deadline": HOUR})
    world.run(2 * MINUTE)
    assert lines.of("drain started")[0]["deadline"] == "1h0m0s" and len(lines.of("drain complete")) == 1
    assert [one["reason"] for one in lines.of("allocation migrated") if one["alloc_id"] == alloc.id] == ["drained"]

    lines.clear()
    node = world.store.snapshot().node(live(world)[0].node_id)
    fault = NodeFault(source="check", message="bad disk", evicts=True, exempt=True)
    world.write((NodeRegister(node=replace(node, quarantine=(fault,))),))
    assert [(text, one["reason"]) for text, one in lines] == [("node quarantined", fault.cause)]
    world.ask("node.eligibility", NodeID=node.id, Eligibility="eligible")
    assert lines[-1] == ("quarantine lifted", {"node_id": node.id, "node": node.name})


def test_a_preemption_names_the_winner():
    world = SmallWorld(1)
    lines = Lines(world)
    world.ask("scheduler.configure", Config={"PreemptionConfig": {"ServiceSchedulerEnabled": True}})
    (node,) = world.store.snapshot().nodes()
    for name, priority in (("low", 10), ("high", 90)):
        large = job(name, 1, Priority=priority)
        large["TaskGroups"][0]["Tasks"][0]["Resources"]["MemoryMB"] = node.node_resources.memory.memory_mb * 2 // 3
        world.ask("job.register", Job=large)
        world.run(10 * SECOND)
    (line,) = lines.of("allocation preempted")
    assert (line["job"], line["preempted_by"]) == ("low", live(world, "high")[0].id)


def test_a_stop_and_garbage_collection(world):
    lines = Lines(world)
    world.ask("job.deregister", JobID="web")
    world.run(MINUTE)
    world.watchers[3].force(world.store.snapshot(), now=world.now)
    world.run(MINUTE)
    assert [one["job"] for one in lines.of("job stopped") + lines.of("job garbage-collected")] == ["web", "web"]
    assert sum(one["allocations"] for one in lines.of("garbage collection deleted records")) == 3


def logged(caplog, message):
    return [getattr(one, FIELDS) for one in caplog.records if one.name == "orch.decision" and one.msg == message]


async def test_debug_follows_a_job_and_shows_no_secret(tmp_path, caplog):
    caplog.set_level(logging.DEBUG, "orch")
    async with secured(tmp_path, nodes=1) as api:
        start_duties(api.cluster.server, [log_decisions])
        await api.ok("PUT", "/v1/var/nomad/jobs/traced", {"Items": {"key": "hunter2"}})
        template = {"EmbeddedTmpl": '{{ with nomadVar "nomad/jobs/traced" }}{{ .key }}{{ end }}', "DestPath": "local/a"}
        task = shell_task("echo hunter2; exit 3", Env={"KEY": "hunter2"}, Templates=[template])
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("traced", task, Type="batch", Meta={"key": "hunter2"})})
        await until(lambda: logged(caplog, "job finished"))
        secrets = ("hunter2", api.root, *(node.secret_id for node in api.state.nodes()))
    lines = [as_text(line_of(record)) for record in caplog.records]
    assert not [line for line in lines for secret in secrets if secret in line]
    story = "".join(line for line in lines if "job=traced" in line)
    steps = ("job registered", "allocation placed", "type=Started", "type=Terminated exit_code=3", "allocation failed")
    assert [story.index(step) for step in steps] == sorted(story.index(step) for step in steps)
    assert logged(caplog, "job finished")[0]["exit_code"] == 3


async def test_a_mass_event_is_bounded_and_counted(tmp_path, caplog, monkeypatch):
    caplog.set_level(logging.INFO, "orch")
    monkeypatch.setattr(decision_log, "PERIOD_SECONDS", 0.05)
    async with local_cluster(tmp_path, nodes=0, schedulers=0) as cluster:
        start_duties(cluster.server, [log_decisions])
        registrations = tuple(NodeRegister(node=fake_node(number)) for number in range(1, 251))
        await cluster.server.replica.propose(together(registrations))
        await until(lambda: logged(caplog, "lines omitted"))
    assert len(logged(caplog, "node registered")) == 100
    assert logged(caplog, "lines omitted") == [{"like": "node registered", "count": 150}]


async def test_the_survivors_log_an_election(tmp_path, caplog):
    caplog.set_level(logging.INFO, "orch")
    async with local_cluster(tmp_path, servers=3, nodes=0, schedulers=0) as cluster:
        for server in cluster.servers.values():
            start_duties(server, [log_decisions])
        await until(lambda: len(logged(caplog, "leader elected")) >= 3)
        old = cluster.server.id
        await cluster.end_server(old)
        await until(lambda: sum(one["leader"] != old for one in logged(caplog, "leader elected")) >= 2)
        assert old in [one["previous"] for one in logged(caplog, "leader lost")]
