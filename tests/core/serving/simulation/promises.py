"""Draws a world and its faults from a seed, and checks the promises from outside, by what programs and callers see."""

import math
from collections.abc import Callable
from itertools import takewhile
from random import Random

from orch.core.serving import reasons
from orch.model.allocs.alloc import FAILED
from orch.sim.checkers import Violation
from orch.sim.job_states import JobStates
from tests.core.serving.simulation.world import START_TIMEOUT, ServingSimulation, Spec

SECONDS = 600
REACTION = 20
"""The seconds in which the cores must notice a condition, and act."""
FAULTS = ("frozen", "failing", "crash", "release", "bad release", "revert", "pause")


class CheckedSimulation(ServingSimulation):
    def __init__(self, *arguments, **options):
        self._since, self._holding = {}, set()
        self._cold_counts, self._called_at = {}, {}
        self._job_states = JobStates()
        super().__init__(*arguments, **options)

    def _check_write(self, events):
        self._job_states.check(events, self.state, now=self.now)

    def limit(self, promise, text, seconds):
        """The condition that `text` describes holds now, and may do so for these seconds in a row."""
        self._holding.add(text)
        if self.second - self._since.setdefault(text, self.second) > seconds:
            raise Violation(f"promise {promise}", f"at {self.second} s, for over {seconds} s: {text}")

    def call(self, name, **more):
        self._called_at[name] = self.second
        return super().call(name, **more)

    def on_granted(self, call, program):
        if program.ailment and self.second - program.ailing_since > 30:
            raise Violation(
                "promise 1", f"at {self.second} s, a {program.ailment} replica of {call.name} gets a request"
            )

    def on_yield(self, victims):
        for program in (self.programs[alloc.id] for alloc in victims):
            load_seconds = self.specs[program.name].load_seconds
            if program.calls:
                raise Violation("promise 5", f"at {self.second} s, a replica of {program.name} yields with a request")
            if self.second - program.first_ready_at < min(max(load_seconds - 1, 10), 120):
                raise Violation(
                    "promise 5", f"at {self.second} s, a replica of {program.name} yields just after loading"
                )

    def step(self):
        super().step()
        self._holding = set()
        staying = [call for call in self.calls if call.leaves_at > self.second]
        if sum(ingress.seats.taken for ingress in self.ingresses) != len(staying):
            raise Violation("promise 3", f"at {self.second} s, a request has outlasted its caller")
        for spec in self.specs.values():
            if self.job(spec.name) is not None:
                self._check(spec, [call for call in staying if call.name == spec.name])
        self._since = {text: since for text, since in self._since.items() if text in self._holding}

    def _programs(self, name):
        return [one for one in self.programs.values() if one.name == name and one.stopping_since is None]

    def _free_gpus(self):
        """A replica that waits for its draining predecessor has no program yet, but has its GPU."""
        placed = {alloc.id for alloc in self.state.allocs() if not alloc.is_terminal}
        return max(self.gpus - len(placed | self.programs.keys()), 0)

    def is_releasing(self, name):
        """A deployment that only scales the stable release is no release. A revert is, and needs a verdict again."""
        versions = self.state.job_versions("default", name)
        release = versions[0].task_groups[0].tasks[0].env
        deployment = self.state.latest_deployment("default", name)
        own_versions = takewhile(lambda version: version.task_groups[0].tasks[0].env == release, versions)
        is_stable = any(version.stable for version in own_versions)
        return deployment is not None and deployment.is_active and not is_stable

    def _check(self, spec, calls):
        name, job, programs = spec.name, self.job(spec.name), self._programs(spec.name)
        count = job.task_groups[0].count
        waiting = [call for call in calls if call.backend is None]
        free = self._free_gpus() if waiting else 0
        well = [one for one in programs if not one.ailment and one.loaded_at < math.inf]
        is_served = any(one.is_ready for one in programs)
        is_starved = waiting and not is_served
        is_called = calls or self._called_at.get(name) == self.second - 1
        if is_starved and programs and not well and all(one.ailment for one in programs) and count < spec.most and free:
            self.limit(
                1, f"only sick replicas of {name} run beside a free GPU", REACTION + 60
            )  # as a reschedule's delay
        if (
            not is_called
            and count > spec.least
            and not self.is_releasing(name)
            and all(one.is_ready for one in programs)
        ):
            self.limit(3, f"{name} has {count} replicas without a caller", spec.idle_timeout + REACTION)
        if is_starved and programs and all(one.loaded_at == math.inf for one in programs):
            self._check_bad_release(spec, programs[0], has_free_gpu=free > 0)
        draining = [one for one in self.programs.values() if one.name == name and one.stopping_since is not None]
        if is_starved and not programs and draining:
            seconds = job.task_groups[0].shutdown_delay // 10**9 + REACTION
            self.limit(4, f"{name} waits for {draining[0].id[:8]} under version {job.job_modify_index}", seconds)
        if is_starved and not programs and not draining:
            self._check_room(name)
        self._check_cold_start(spec, count, is_cold=not any(one.first_ready_at for one in programs))
        if waiting:
            self._check_reason(job, is_blocked=is_starved and not programs and not draining and not free)

    def _check_bad_release(self, spec, program, *, has_free_gpu):
        """A canary may keep only the last GPU, for the length of its trial. A release with a slot gets its verdict."""
        versions = self.state.job_versions("default", spec.name)
        if not any(version.stable for version in versions):
            return
        alloc = self.state.alloc(program.id)
        release = versions[0].task_groups[0].tasks[0].env
        allocs = self.state.allocs_by_job("default", spec.name)
        awaits_reschedule = any(other.client_status == FAILED and not other.next_allocation for other in allocs)
        if has_free_gpu and alloc.is_canary and not awaits_reschedule:
            self.limit(4, f"{spec.name} waits for a bad canary beside a free GPU", REACTION)
        has_slot = not alloc.is_canary and self.state.job_of(alloc).task_groups[0].tasks[0].env == release
        if has_slot:
            text = f"{spec.name} waits for the verdict on {program.id[:8]}"
            self.limit(4, text, START_TIMEOUT + REACTION)
            return
        earlier_trials = len(self.state.allocs_by_deployment(alloc.deployment_id)) - 1
        trial = max(30, 2 * (spec.load_seconds + REACTION)) * 4**earlier_trials
        self.limit(4, f"{spec.name} waits for the bad replica {program.id[:8]}", trial + REACTION)

    def _check_room(self, name):
        if not self.state.blocked_evals_by_job("default", name):
            self.limit(5, f"{name} has no replica, and asks for none", REACTION + 2 * 60)
            return
        for other in self.specs.values():
            programs = self._programs(other.name)
            if len(programs) <= other.least or self.is_releasing(other.name):
                continue
            is_settled = all(one.is_ready and self.second - one.first_ready_at > 120 for one in programs)
            is_brief = not any(call.name == other.name and (call.work > 1 or not call.backend) for call in self.calls)
            if is_settled and is_brief and other.rate <= 0.2:
                self.limit(5, f"{name} waits for the GPU of {other.name}, which is idle", REACTION + 60)

    def _check_cold_start(self, spec, count, *, is_cold):
        before = self._cold_counts.pop(spec.name, None)
        if is_cold and not any(call.name == spec.name and call.backend for call in self.calls):
            since, lowest = before or (self.second, count)
            lowest = count if self.second - since <= 10 else min(lowest, count)  # earlier load is still averaged
            self._cold_counts[spec.name] = since, lowest
            if count > max(lowest, spec.least, 1):
                raise Violation(
                    "promise 5", f"at {self.second} s, {spec.name} grows to {count} before a replica is ready"
                )

    def _check_reason(self, job, *, is_blocked):
        reason = reasons.wait_reason(self.state, job, self.control.replicas(self.state, job, now=self.now))
        if not reason:
            raise Violation("promise 6", f"at {self.second} s, requests of {job.id} wait without a reason")
        if is_blocked and "no room" not in reason and "has failed" not in reason:
            self.limit(6, f"all GPUs are taken, but {job.id} says: {reason}", REACTION + 60)


def draw_spec(rng, name):
    least = rng.choice([0, 0, 0, 1])
    return Spec(
        name,
        least=least,
        most=rng.choice([1, 2, 4]),
        concurrency=rng.choice([1, 8]),
        idle_timeout=rng.choice([15, 60, 300]),
        load_seconds=rng.choice([1, 5, 40]),
        check=rng.choice(["", "/health"]),
        rate=rng.choice([0.01, 0.07, 0.2, 0.9]),
        long_share=rng.choice([0, 0, 0.1]),
        leaving_share=rng.choice([0, 0.1, 0.8]),
    )


def simulate(seed, trace=None):
    """Raises: Violation."""
    rng = Random(seed)
    specs = [draw_spec(rng, name) for name in "abc"[: rng.randint(1, 3)]]
    world = CheckedSimulation(rng.choice([[1], [1], [2], [1, 1], [2, 2]]), specs, seed=seed, trace=trace)
    faults = rng.sample(FAULTS, rng.randint(0, 4))
    for spec in specs:
        world.serve(spec)
    quiet_until = dict.fromkeys(world.specs, 0)
    for _ in range(SECONDS):
        world.step()
        for spec in specs:
            if world.second >= quiet_until[spec.name] and rng.random() < spec.rate:
                work = rng.choice([20, 200]) if rng.random() < spec.long_share else 1
                patience = rng.choice([1, 3, 30]) if rng.random() < spec.leaving_share else math.inf
                world.call(spec.name, work=work, patience=patience)
        if faults and rng.random() < 0.015:
            fault, spec = rng.choice(faults), rng.choice(specs)
            if fault == "bad release":  # preferably to a sleeping endpoint
                spec = min(specs, key=lambda one: (world.job(one.name).task_groups[0].count > 0, one is not spec))
            if fault == "pause":
                quiet_until[spec.name] = world.second + rng.choice([40, 120])
            else:
                inject(world, rng, fault, spec)


def inject(world, rng, fault, spec):
    programs = [one for one in world.programs.values() if one.name == spec.name]
    world.say(f"{fault}: {spec.name}")
    if fault.endswith("release"):
        spec.release, spec.is_bad = spec.release + 1, fault == "bad release"
        spec.drain_timeout = rng.choice([5, 3600])
        world.serve(spec)
    elif fault == "revert":
        earlier = world.state.job_versions("default", spec.name)[1:]
        if earlier:
            world.revert(spec.name, rng.choice(earlier).version)
    elif programs and fault == "crash":
        world.exit(world.state.alloc(rng.choice(programs).id), FAILED)
    elif programs:
        rng.choice(programs).fall_ill(fault, world.second, rng.choice([20, 100, math.inf]))


def violation_of(seed: int, trace: Callable[[str], None] | None = None) -> Violation | None:
    try:
        simulate(seed, trace)
    except Violation as violation:
        return violation
    return None
