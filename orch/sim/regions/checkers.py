"""Invariants of jobs that span regions. They read the jobs, allocations and deployments of all regions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import final

from orch.core.operations.multiregion import documents, strategy
from orch.core.state.apply.multiregion import overflow_of, rollout_of
from orch.model.jobs.job import DEAD, Job
from orch.model.regions import multiregion as states
from orch.model.regions.multiregion import RegionRollout
from orch.model.scheduling import deployment as deployments
from orch.model.scheduling.deployment import Deployment
from orch.sim.checkers import Violation
from orch.sim.regions import outcomes
from orch.sim.regions.jobs import SERVICES
from orch.sim.regions.region import Region


@final
class Checkers:
    """Checks the invariants of jobs that span regions, after each write and at the end.

    `acknowledged` has, for each job, the stamp of the newest request that a client saw succeed.
    """

    def __init__(self, regions: Mapping[str, Region]) -> None:
        self._regions = regions
        self.acknowledged: dict[str, states.Stamp] = {}
        self.stopped: set[str] = set()
        """Overflow jobs for which a client has sent a stop."""
        self.resubmitted: set[str] = set()
        """Overflow jobs that a client has submitted more than once."""
        self._ran_in: dict[str, str] = {}

    def after_write(self, region: Region) -> None:
        """Check what must hold at all times."""
        for job in region.state.jobs():
            if job.is_multiregion:
                self._check_rollout(job)
            else:
                self._check_single_run(job, region)

    def _check_single_run(self, job: Job, region: Region) -> None:
        """An overflow job runs once, unless a stop has overtaken a second submission."""
        may_run_again = job.id in self.resubmitted
        if (other := self._ran_in.setdefault(job.id, region.name)) != region.name:
            if may_run_again and job.stop:
                return
            earlier = self._regions[other].state.job("default", job.id)
            if not (may_run_again and earlier is not None and earlier.stop):
                raise Violation("one region", f"{job.id} is in {region.name} and in {other}")
            self._ran_in[job.id] = region.name
        stops = [one.version for one in region.state.job_versions("default", job.id) if one.stop and may_run_again]
        allocs = region.state.allocs_by_job("default", job.id)
        if not job.stop and sum(one.job_version > max(stops, default=-1) for one in allocs) > job.task_groups[0].count:
            raise Violation("one run", f"{job.id} ran twice in {region.name}")

    def _statuses(self, job_id: str, submission: str) -> dict[str, str]:
        """The status of the submission's first deployment in each region that has started it."""
        found = {}
        for name, region in self._regions.items():
            for deployment in reversed(region.state.deployments_by_job("default", job_id)):
                version = region.state.job_version("default", job_id, deployment.job_version)
                if version is not None and version.meta["submission"] == submission:
                    found[name] = _status(deployment)
        return found

    def _check_rollout(self, job: Job) -> None:
        assert job.multiregion is not None and job.multiregion.strategy is not None
        statuses = self._statuses(job.id, job.meta["submission"])
        running = [name for name, status in statuses.items() if status in (deployments.RUNNING, outcomes.STALLED)]
        is_local = job.multiregion.strategy.on_failure == states.FAIL_LOCAL
        busy = [name for name in running if not (is_local and statuses[name] == outcomes.STALLED)]
        if 0 < job.multiregion.strategy.max_parallel < len(busy):
            raise Violation("max_parallel", f"{job.id} {dict(job.meta)} is running in {busy}")
        if deployments.SUCCESSFUL in statuses.values() and running:
            raise Violation("blocked", f"{job.id} {dict(job.meta)} succeeded before all were healthy: {statuses}")

    def unsettled(self) -> str:
        """What has not converged yet; empty when all has."""
        for name, region in self._regions.items():
            for rollout in region.state.rows(states.ROLLOUTS).values():
                is_open = rollout.is_active or any(strategy.is_open(rollout, leg) for leg in rollout.legs)
                if is_open and not self._waits_only_for_capacity(rollout):
                    return f"the rollout of {rollout.job_id} in {name} is {rollout.status}: {rollout.legs}"
            for record in region.state.rows(states.OVERFLOWS).values():
                if record.state not in (states.PLACED, states.STOPPED):
                    return f"{record.job_id} in {name} is {record.state}"
            for job in region.state.jobs():
                if not job.is_multiregion and job.status != DEAD:
                    return f"{job.id} in {name} is {job.status}"
        return ""

    def _waits_only_for_capacity(self, rollout: RegionRollout) -> bool:
        """Such a rollout stays active for good, since no region gains a node. A newer submission must still end it."""
        polled = [leg for leg in rollout.legs if strategy.is_open(rollout, leg)]
        is_delivered = all(leg.goal == states.RUN for leg in polled)
        is_newest = rollout.stamp == self._newest(rollout.job_id).stamp
        return bool(strategy.stalled_region(rollout)) and is_delivered and is_newest

    def _newest(self, job_id: str) -> RegionRollout:
        rollouts = [rollout_of(region.state, "default", job_id) for region in self._regions.values()]
        return max((rollout for rollout in rollouts if rollout is not None), key=lambda rollout: rollout.stamp)

    def at_end(self) -> None:
        """Check that no acknowledged request was lost, and that the newest submission decided everywhere."""
        for job_id, stamp in self.acknowledged.items():
            if job_id not in SERVICES:
                self._check_overflow(job_id, stamp[1])
                continue
            newest = self._newest(job_id)
            if newest.stamp < stamp:
                raise Violation("lost write", f"{job_id} has no rollout as new as {stamp}")
            self._check_outcome(newest)

    def _check_overflow(self, job_id: str, home: str) -> None:
        record = overflow_of(self._regions[home].state, "default", job_id)
        ran_in = self._ran_in.get(job_id, "")
        if record is None or (not ran_in and job_id not in self.stopped):
            raise Violation("lost write", f"{job_id} never ran")
        if record.state == states.PLACED and record.holder != ran_in:
            raise Violation("location", f"{job_id} ran in {ran_in!r}, but {home} says {record.holder!r}")
        job = self._regions[ran_in].state.job("default", job_id) if ran_in else None
        is_earlier_run = job_id in self.resubmitted and not record.holder  # the stop ended a waiting submission
        if record.state == states.STOPPED and job is not None and not job.stop and not is_earlier_run:
            raise Violation("lost write", f"{job_id} was not stopped in {ran_in}")

    def _check_outcome(self, rollout: RegionRollout) -> None:
        jobs = {name: region.state.job("default", rollout.job_id) for name, region in self._regions.items()}
        if not rollout.request:
            if live := [name for name, job in jobs.items() if job is not None and not job.stop]:
                raise Violation("lost write", f"{rollout.job_id} was not stopped in {live}")
            return
        wanted = outcomes.expected(documents.request_of(rollout.request).job)
        if set(wanted.values()) != {deployments.SUCCESSFUL}:
            self._check_failure(rollout, wanted)
            return
        found = {name: job and (job.meta.get("submission"), job.version, job.stable) for name, job in jobs.items()}
        if found != {name: (_submission(rollout), _version(rollout, one), True) for name, one in self._regions.items()}:
            raise Violation("one version", f"{rollout.job_id} is {rollout.status} ({rollout.description}): {found}")

    def _check_failure(self, rollout: RegionRollout, wanted: Mapping[str, str]) -> None:
        """Each region has ended as `wanted`, and only a failed deployment has reverted."""
        statuses = self._statuses(rollout.job_id, _submission(rollout))
        for name, outcome in wanted.items():
            found = statuses.get(name, outcomes.NOT_STARTED)
            allowed = (deployments.FAILED, outcomes.NOT_STARTED) if outcome == outcomes.ABORTED else (outcome,)
            if found not in allowed:
                raise Violation("on_failure", f"{rollout.job_id} is {found} in {name}: {statuses}, not {wanted}")
            job = self._regions[name].state.job("default", rollout.job_id)
            is_new = job is not None and job.meta["submission"] == _submission(rollout)
            if found != deployments.FAILED and is_new == (found == outcomes.NOT_STARTED):
                raise Violation("on_failure", f"{rollout.job_id} is {found} in {name}, which has {job and job.meta}")
        stalled = next((name for name, outcome in wanted.items() if outcome == outcomes.STALLED), "")
        reported = rollout.status, strategy.stalled_region(rollout)
        if reported != (states.RUNNING if stalled else states.FAILED, stalled):
            raise Violation("on_failure", f"the rollout of {rollout.job_id} reports {reported} for {wanted}")


def _status(deployment: Deployment) -> str:
    is_stalled = deployment.status == deployments.RUNNING and deployment.status_description == deployments.STALLED
    return outcomes.STALLED if is_stalled else deployment.status


def _submission(rollout: RegionRollout) -> str:
    return str(documents.request_of(rollout.request).job["Meta"]["submission"])


def _version(rollout: RegionRollout, region: Region) -> int:
    """The rollout's version number, or the next number if an automatic revert has used it before the region's turn."""
    earlier = region.state.deployments_by_job("default", rollout.job_id)
    reverts = {one.job_version + 1 for one in earlier if "- rolling back" in one.status_description}
    job = region.state.job_version("default", rollout.job_id, rollout.version)
    is_other = job is not None and job.meta.get("submission") != _submission(rollout)
    return rollout.version + (is_other and rollout.version in reverts)
