"""A leader, two ingresses, nodes with fewer GPUs than the endpoints could use, and all that happens to them."""

import math
from dataclasses import dataclass
from random import Random

from msgspec.structs import replace

from orch.core.operations import Context
from orch.core.serving import yielding
from orch.core.serving.control import Control
from orch.core.serving.dispatch import Backend, Dispatcher
from orch.core.serving.releases import drain_timeout
from orch.core.serving.routes import Routes
from orch.core.serving.seats import SEATS, Seats
from orch.core.state.store import StateStore
from orch.core.watchers import clients, nodes
from orch.core.watchers.successors import awaited
from orch.model.allocs.alloc import COMPLETE, FAILED, RUNNING, Allocation, AllocDeploymentStatus, TaskState
from orch.model.command import ClusterMetadata
from orch.model.errors import UserError
from orch.model.levels import FORMAT_VERSION
from orch.model.nodes.node import READY, NodeNetwork, NodeNetworkAddress
from orch.model.serving.endpoint_load import LoadReport
from orch.model.values import SECOND
from orch.sim.lone_leader import LoneLeader
from tests.core.serving.simulation.parts import Call, Program
from tests.support.virtual_cluster import START, job, machine

START_TIMEOUT = 300
SERVERS = (1, 2)


@dataclass
class Spec:
    """An endpoint, and its callers. `rate` is the requests a second, while its callers are active."""

    name: str
    least: int = 0
    most: int = 1
    concurrency: int = 8
    idle_timeout: int = 300
    load_seconds: int = 2
    check: str = ""
    rate: float = 0.0
    long_share: float = 0.0
    leaving_share: float = 0.0
    drain_timeout: int = 3600
    release: int = 0
    is_bad: bool = False

    def job(self):
        endpoint = {
            "MinReplicas": self.least,
            "MaxReplicas": self.most,
            "Concurrency": self.concurrency,
            "IdleTimeout": self.idle_timeout * SECOND,
            "StartTimeout": START_TIMEOUT * SECOND,
            "Check": self.check,
        }
        document = job(self.name, gpus=1, Orch={"Endpoint": endpoint})
        (group,) = document["TaskGroups"]
        group.update(Networks=[{"Mode": "host"}], ShutdownDelay=self.drain_timeout * SECOND)
        group["Tasks"][0]["Env"] = {
            "RELEASE": str(self.release),
            "LOAD": str(math.inf if self.is_bad else self.load_seconds),
        }
        return document


class Ingress:
    def __init__(self, server):
        self.server, self.routes, self.seats, self.dispatchers, self.reports = server, Routes(), Seats(SEATS), {}, 0


class ServingSimulation(LoneLeader):
    """`second` is the time. `promises.py` overrides the methods whose names begin with `on_`."""

    def __init__(self, gpus, specs, *, seed=0, trace=None):
        self.rng, self.trace = Random(seed), trace
        self.specs = {spec.name: spec for spec in specs}
        self.gpus = sum(gpus)
        self.programs, self.calls = {}, {}
        self.control, self.ingresses = Control(), [Ingress(server) for server in SERVERS]
        self.second = 0
        super().__init__(StateStore(), now=START)
        self.write((ClusterMetadata(cluster_id="serving", level=FORMAT_VERSION),))
        for number, count in enumerate(gpus, 1):
            node = machine(number, cpu=10_000, gpus=count)
            network = NodeNetwork(
                mode="host", addresses=(NodeNetworkAddress(alias="default", address=f"10.0.0.{number}"),)
            )
            node = replace(node, node_resources=replace(node.node_resources, node_networks=(network,)))
            self.write(nodes.register(self.state, node, now=self.now, ids=self.ids))
            self.write(nodes.update_status(self.state, node.id, READY, now=self.now, ids=self.ids))

    def say(self, text):
        if self.trace:
            self.trace(f"{self.second:5} s  {text}")

    def job(self, name):
        return self.state.job("default", name)

    def execute(self, operation):
        self.say(f"{operation.NAME} {getattr(operation, 'job_id', '')} {getattr(operation, 'count', '')}")
        self.write(operation.execute(self.state, Context(now=self.now, ids=self.ids)).commands)

    def on_granted(self, call, program):
        pass

    def on_yield(self, victims):
        pass

    # --- users -------------------------------------------------------------------------------------------------------

    def serve(self, spec):
        """As `orch serve` and `job run`."""
        self.say(f"serve {spec}")
        self.ask("job.register", Job=spec.job(), JobID=spec.name, Namespace="default")
        self.settle()

    def revert(self, name, version):
        self.say(f"revert {name} to version {version}")
        self.ask("job.revert", JobID=name, Namespace="default", JobVersion=version)
        self.settle()

    def call(self, name, *, work=1, patience=math.inf):
        ingress = self.rng.choice(self.ingresses)
        dispatcher = ingress.dispatchers[name]
        leaves_at = self.second + min(patience, START_TIMEOUT + work)
        call = Call(self.second, name=name, ingress=ingress, work=work, leaves_at=leaves_at)
        assert ingress.seats.take(dispatcher.route.path, 1)
        self.calls[call] = None
        dispatcher.begin(call, self.second)
        if backend := dispatcher.admit(call, self.second):
            self._deliver(call, backend)
        else:
            dispatcher.enqueue(call, self.second)
        return call

    def _deliver(self, call, backend):
        call.backend = backend
        program = self.programs[backend.target.alloc_id]
        program.calls.add(call)
        self.on_granted(call, program)

    def end(self, call, status=0):
        dispatcher = call.ingress.dispatchers[call.name]
        call.status = status
        if call.backend is not None:
            call.backend.open -= 1
            self.programs[call.backend.target.alloc_id].calls.discard(call)
        dispatcher.end(call, self.second)
        call.ingress.seats.release(dispatcher.route.path, 1)
        del self.calls[call]

    def leave(self, call):
        self.end(call)

    # --- one second --------------------------------------------------------------------------------------------------

    def run(self, seconds):
        for _ in range(seconds):
            self.step()

    def step(self):
        self.second += 1
        self.now += SECOND
        for call in [call for call in self.calls if call.leaves_at <= self.second]:
            self.leave(call)
        for program in tuple(self.programs.values()):
            for call in program.step(self.second):
                self.end(call, 200)
        self._follow_allocs()
        self.settle()
        for ingress in self.ingresses:
            self._follow_routes(ingress)
        self._lead()

    def _follow_routes(self, ingress):
        update = ingress.routes.changes(self.state)
        for route in update.routes if update else ():
            name = route.path.rpartition("/")[2]
            if name not in ingress.dispatchers:
                ingress.dispatchers[name] = Dispatcher(route, Backend, now=self.second)
            ingress.dispatchers[name].update(route)
        loads, ready = {}, {}
        for dispatcher in ingress.dispatchers.values():
            for target, backend in dispatcher.replicas.items():
                backend.set_ready(target.alloc_id in self.programs and self.programs[target.alloc_id].is_ready)
            for call, backend in dispatcher.grants(self.second):
                self._deliver(call, backend)
            if load := dispatcher.take_load(self.second):
                loads[dispatcher.route.path] = load
            if dispatcher.replicas:
                ready[dispatcher.route.path] = dispatcher.ready
        ingress.reports += 1
        self.control.hear(LoadReport(ingress.server, ingress.reports, 1.0, loads, ready=ready), now=self.now)

    def _lead(self):
        """As `EndpointWatch`."""
        control = self.control
        for one in tuple(self.state.endpoints()):
            replicas = control.replicas(self.state, one, now=self.now)
            if write := control.follow(self.state, one, replicas, SERVERS, now=self.now):
                try:
                    self.execute(write)
                except UserError as error:
                    self.say(f"rejected: {error}")
        self.settle()
        if search := control.next_search(self.state, now=self.now):
            self.view.apply(self.store.view_delta(self.view.index))
            victims = yielding.choose_victims(search.bundle, self.view, search.spare, now=self.now)
            if writes := control.hand_over(self.state, search.job, victims, now=self.now):
                self.on_yield(victims)
            for write in writes:
                self.execute(write)
            self.settle()

    # --- nodes -------------------------------------------------------------------------------------------------------

    def _follow_allocs(self):
        for alloc in sorted((one for one in self.state.allocs() if not one.is_client_terminal), key=lambda one: one.id):
            program = self.programs.get(alloc.id)
            if alloc.is_server_terminal:
                self._stop(alloc, program)
            elif program is not None:
                self._watch(alloc, program)
            elif awaited(self.state, alloc) is None and alloc.previous_allocation not in self.programs:
                self._start(alloc)

    def _load_seconds(self, alloc):
        return float(self.state.job_of(alloc).task_groups[0].tasks[0].env["LOAD"])

    def _start(self, alloc):
        has_check, seconds = bool(self.specs[alloc.job_id].check), self._load_seconds(alloc)
        self.programs[alloc.id] = Program(alloc, has_check=has_check, now=self.second, load_seconds=seconds)
        self._report(alloc, RUNNING)

    def _watch(self, alloc, program):
        """As `EndpointHook` and the health hook."""
        if alloc.deployment_status is None or alloc.deployment_status.healthy is None:
            if program.is_ready and program.first_ready_at < self.second:
                self._report(alloc, RUNNING, healthy=True)
            elif self.second - program.started_at > START_TIMEOUT:
                self._report(alloc, RUNNING, healthy=False)
        is_stuck = not program.is_ready and not program.calls
        program.stuck_since = (program.stuck_since or self.second) if is_stuck else None
        if is_stuck and self.second - program.stuck_since > START_TIMEOUT:
            program.restart(self.second, self._load_seconds(alloc))

    def _stop(self, alloc, program):
        if program is not None:
            program.stopping_since = program.stopping_since or self.second
            delay = 0 if alloc.desired_transition.no_shutdown_delay else drain_timeout(self.state.job_of(alloc))
            if program.calls and (self.second - program.stopping_since) * SECOND < delay:
                return
        self.exit(alloc, COMPLETE)

    def exit(self, alloc, status):
        for call in tuple(self.programs[alloc.id].calls) if alloc.id in self.programs else ():
            self.end(call, 502)
        self.programs.pop(alloc.id, None)
        for ingress in self.ingresses:  # the ingresses lose their connections to the relay
            for target, backend in ingress.dispatchers[alloc.job_id].replicas.items():
                backend.set_ready(backend.is_ready and target.alloc_id != alloc.id)
        has_verdict = alloc.deployment_status is not None and alloc.deployment_status.healthy is not None
        self._report(alloc, status, healthy=False if status == FAILED and not has_verdict else None)

    def _report(self, alloc, status, *, healthy=None):
        self.say(f"{alloc.name} v{alloc.job_version} {alloc.id[:8]} {status} healthy={healthy}")
        task = TaskState(
            state="running" if status == RUNNING else "dead",
            failed=status == FAILED,
            started_at=alloc.create_time,
            finished_at=0 if status == RUNNING else self.now,
        )
        update = Allocation(
            id=alloc.id,
            node_id=alloc.node_id,
            deployment_id=alloc.deployment_id,
            client_status=status,
            task_states={"t": task},
            deployment_status=None if healthy is None else AllocDeploymentStatus(healthy=healthy, timestamp=self.now),
        )
        self.write(clients.update_allocs(self.state, alloc.node_id, (update,), now=self.now, ids=self.ids))
