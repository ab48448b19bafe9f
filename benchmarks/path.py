"""The latency of one job from submission to placement, step by step, on a real cluster.

    python -m benchmarks.path [--jobs 100] [--nodes 300]

Jobs are submitted one at a time. The server and the scheduler record when the functions in `STEPS` start and return.
The time since the previous step is reported in ms as the 10th percentile, which hardly depends on other load, and as
the median.
"""

from __future__ import annotations

import inspect
import os
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import wraps
from importlib import import_module
from itertools import pairwise
from pathlib import Path
from typing import Any, Final, NamedTuple

from benchmarks.clusters import POOL, Placed, add_fake_nodes, dev_cluster
from benchmarks.support import argument_parser, job, percentile, report
from orch.actors import supervisor
from orch.common.rpc.transport import Receiver
from orch.sdk.client.sync_client import Client

MARKS: Final = "ORCH_BENCHMARK_MARKS"
"""Names the file in which all processes record their timestamps."""
SCHEDULER: Final = "orch.actors.scheduler"
PAUSE: Final = 0.1


class Step(NamedTuple):
    """A step ends when a function starts or returns."""

    name: str
    function: str
    edge: str


STEPS: Final = (
    Step("request", "orch.server.api.http.server:_dispatch", "begins"),
    Step("check_the_job", "orch.server.consensus.replica:Replica.offer", "begins"),
    Step("write_the_job", "orch.common.storage.wal:WriteAheadLog.sync", "ends"),
    Step("apply_the_job", "orch.core.state.store:StateStore.write", "ends"),
    Step("ray_to_broker_and_back", "orch.core.broker.proxy:BrokerProxy.receive", "begins"),
    Step("give_out_the_evaluation", "orch.server.leader.leader:Leader.dequeue", "ends"),
    Step("ray_to_scheduler", f"{SCHEDULER}:Scheduler._learn", "begins"),
    Step("evaluate", f"{SCHEDULER}:Scheduler._propose", "ends"),
    Step("ray_to_server", "orch.server.leader.plan_apply:PlanApplier.submit", "begins"),
    Step("check_the_plan", "orch.server.leader.plan_apply:PlanApplier._check", "ends"),
    Step("write_the_plan", "orch.common.storage.wal:WriteAheadLog.sync", "ends"),
    Step("apply_the_plan", "orch.core.state.store:StateStore.write", "ends"),
    Step("publish_the_event", "orch.server.api.routes.event_stream:Hub._publish", "begins"),
)


def marked(function: Callable[..., Any], name: str) -> Callable[..., Any]:
    """The function, wrapped to record when it starts and returns."""
    file = os.open(os.environ[MARKS], os.O_APPEND | os.O_WRONLY)

    def mark(edge: str) -> None:
        os.write(file, f"{time.monotonic()} {name} {edge}\n".encode())

    @wraps(function)
    def run(*arguments: Any, **named: Any) -> Any:
        mark("begins")
        try:
            return function(*arguments, **named)
        finally:
            mark("ends")

    @wraps(function)
    async def wait(*arguments: Any, **named: Any) -> Any:
        mark("begins")
        try:
            return await function(*arguments, **named)
        finally:
            mark("ends")

    return wait if inspect.iscoroutinefunction(function) else run


def _mark_all(*, of_scheduler: bool) -> None:
    for name in {step.function for step in STEPS if step.function.startswith(SCHEDULER) is of_scheduler}:
        module, _, path = name.partition(":")
        owner: Any = import_module(module)
        *outer, last = path.split(".")
        for part in outer:
            owner = getattr(owner, part)
        setattr(owner, last, marked(getattr(owner, last), name))


def make_server(config: bytes) -> Receiver:
    """A server that records its steps."""
    _mark_all(of_scheduler=False)
    return _entry("make_server")(config)


def make_scheduler(config: bytes) -> Receiver:
    """A scheduler that records its steps."""
    _mark_all(of_scheduler=True)
    return _entry("make_scheduler")(config)


def _entry(name: str) -> Callable[[bytes], Receiver]:
    made: Callable[[bytes], Receiver] = getattr(import_module("orch.actors.entry"), name)
    return made


def _start_marked() -> None:
    """Make clusters start this module's instrumented server and scheduler actors."""
    start = supervisor.ensure_actor
    own = {f"{supervisor.ENTRY_MODULE}:{name}": f"benchmarks.path:{name}" for name in ("make_server", "make_scheduler")}
    supervisor.ensure_actor = lambda name, host, entry, config: start(name, host, own.get(entry, entry), config)


def submit(client: Client, jobs: int) -> Iterator[tuple[float, float]]:
    """Submit jobs one at a time. Returns when each was sent, and when the client saw its placement."""
    placed = Placed(client)
    for number in range(jobs):
        time.sleep(PAUSE)  # let the previous job's nodes finish their status updates
        began = time.monotonic()
        eval_id = client.put("/v1/jobs", {"Job": job(f"path-{number}", NodePool=POOL)}).data["EvalID"]
        placed.wait({eval_id})
        yield began, placed.at[eval_id]


def steps_of(began: float, ended: float, marks: list[tuple[float, str, str]]) -> list[float]:
    """The duration of each step of one submission; the last step is the response to the client."""
    own = iter([mark for mark in marks if began <= mark[0] <= ended])
    times = [began, *(next(at for at, *what in own if what == [step.function, step.edge]) for step in STEPS), ended]
    return [later - earlier for earlier, later in pairwise(times)]


def main() -> None:
    """Measure on a temporary cluster."""
    wanted = argument_parser(__doc__, jobs=100, nodes=300).parse_args()
    _start_marked()
    with tempfile.NamedTemporaryFile(prefix="orch-marks-") as file:
        os.environ[MARKS] = file.name
        os.environ["PYTHONPATH"] = str(Path(__file__).parents[1])  # Ray's workers have to find this module
        with dev_cluster() as client:
            add_fake_nodes(client, wanted.nodes)
            whole = list(submit(client, wanted.jobs))
        lines = [line.split() for line in Path(file.name).read_text().splitlines()]
    marks = sorted((float(at), function, edge) for at, function, edge in lines)
    taken = [steps_of(began, ended, marks) for began, ended in whole]
    names = [*(step.name for step in STEPS), "receive_the_event", "all"]
    for name, each in zip(names, [*zip(*taken, strict=True), [sum(steps) for steps in taken]], strict=True):
        report(f"path.{name}.p10", percentile(each, 10) * 1e3, "ms", nodes=wanted.nodes)
        report(f"path.{name}.p50", statistics.median(each) * 1e3, "ms", nodes=wanted.nodes)


if __name__ == "__main__":
    main()
