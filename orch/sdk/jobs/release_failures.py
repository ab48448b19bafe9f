"""Finds the failure of a release that a later version of the job hides from a wait for health. No I/O.

The servers make such versions by themselves. `auto_revert` makes a version that becomes healthy, and an idle endpoint
is scaled to a version that needs no replica. Neither version shows that the submitted release works.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Final

from orch.model import responses

_REVERT: Final = re.compile(r" - rolling back to job version (\d+)")
"""A deployment records its revert only in this phrase of its description, as in Nomad."""


def is_reverted(submitted: responses.Job, job: responses.Job, deployments: Iterable[responses.Deployment]) -> bool:
    """Whether `auto_revert` has undone the submitted version, and nobody has submitted that version again."""
    if not any(_reverts_beyond(deployment, submitted) for deployment in deployments):
        return False
    from orch.model.jobs.job import Job  # slow to import, and only a failure needs the model
    from orch.model.jobs.releases import differ_only_in_counts

    wanted, present = Job.trusted(submitted), Job.trusted(job)
    if wanted.endpoint is not None:  # the load sets the count
        return not differ_only_in_counts(wanted, present)
    return not wanted.asks_same(present)


def _reverts_beyond(deployment: responses.Deployment, submitted: responses.Job) -> bool:
    """Whether the deployment, of the submitted version or a later version, went back to an earlier version."""
    revert = _REVERT.search(deployment["StatusDescription"])
    if revert is None or deployment["JobCreateIndex"] != submitted["CreateIndex"]:
        return False
    return int(revert[1]) < submitted["Version"] <= deployment["JobVersion"]


def sleeping_failure(
    job: responses.Job, latest: responses.Deployment | None, versions: Callable[[], Iterable[responses.Job]]
) -> responses.Deployment | None:
    """The latest deployment, if that deployment has failed the release with which the endpoint now sleeps.

    A release that is stable has proved itself, even if a later start failed. Any other service at a count of 0 is
    healthy, because its user has asked for no allocation.
    """
    is_endpoint = bool((job.get("Orch") or {}).get("Endpoint"))
    is_asleep = is_endpoint and not any(group["Count"] for group in job["TaskGroups"])
    if not is_asleep or latest is None or latest["Status"] != "failed":
        return None
    from orch.model.jobs.job import Job
    from orch.model.jobs.releases import releases_of

    release = releases_of(Job.trusted(job), map(Job.trusted, versions()))[0]
    is_own = release.includes(latest["JobVersion"], latest["JobCreateIndex"])
    return latest if is_own and not release.is_stable else None
