"""What the ingresses measure, and what the API shows of an endpoint. None of this is stored in the Raft log."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from orch.model.record import Record

LATENCY_BOUNDS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800)
"""The upper bounds of a histogram's buckets, in seconds. A last bucket has no bound."""


class Load(Record):
    """One endpoint's traffic at one ingress since the previous report. A request is counted when it ends."""

    open: int = 0
    """The requests that replicas have now."""
    waiting: int = 0
    """The requests that wait for a replica now."""
    busy_seconds: float = 0.0
    """The integral of the open and the waiting requests over time, without a cold start's backlog."""
    requests: int = 0
    errors: int = 0
    """Requests with a status of 500 or more, or whose response broke off."""
    latencies: Mapping[int, int] = {}
    """By bucket of `LATENCY_BOUNDS`: the requests whose response began after this time."""
    latency_seconds: float = 0.0
    busy_replicas: tuple[str, ...] = ()
    """The allocations that have the open requests."""


class LoadReport(Record):
    """One ingress's report. An endpoint that `loads` lacks had no request."""

    server: int = 0
    number: int = 0
    """Rises by 1, unless a report is missing."""
    seconds: float = 0.0
    loads: Mapping[str, Load] = {}
    url: str = ""
    problem: str = ""
    """Why the server's host has no ingress."""
    ready: Mapping[str, int] = {}
    """For each endpoint with replicas, how many of them take this ingress's requests."""


class LoadPoint(Record, omit_defaults=False):
    """One step of an endpoint's plots. `time` is the step's start in ns. A latency is in seconds, or 0 if unknown."""

    time: int
    requests: int
    errors: int
    latency_median: float
    latency_p99: float = msgspec.field(name="LatencyP99")
    replicas: int


class IngressInfo(Record, omit_defaults=False):
    """What a client needs to know before the client submits an endpoint."""

    needs_token: bool
    has_bridge: bool
    """Whether any node can give a replica a network of its own."""


class EndpointQuery(Record):
    """One endpoint with its points, or without `name` all endpoints of a namespace, or else of the region."""

    namespace: str = ""
    name: str = ""


class ServedRelease(Record, omit_defaults=False):
    """A release that has replicas. `job_version` is its first known version, and `inputs` are its named data."""

    job_version: int
    inputs: tuple[str, ...]
    replicas: int


class EndpointStatus(Record, omit_defaults=False):
    """An endpoint's status. `state` is what a request meets: `stopped`, `sleeping`, `failed`, `starting` or `ready`.

    `job_state` and `cause` are those of the job's state record, which every list shows.
    """

    namespace: str
    name: str
    state: str
    urls: tuple[str, ...] = msgspec.field(name="URLs")
    needs_token: bool
    has_cluster_certificate: bool
    """Whether callers verify the ingress with the CA of the API."""
    check: str
    min_replicas: int
    max_replicas: int
    count: int
    healthy: int
    open: int
    waiting: int
    problems: tuple[str, ...]
    step: int = 0
    """The length of each of the `points` in ns."""
    points: tuple[LoadPoint, ...] = ()
    wait_reason: str = ""
    """Why the `waiting` requests wait."""
    serving: tuple[ServedRelease, ...] = ()
    """Newest first. A sleeping endpoint has the release that a request would wake."""
    job_state: str = ""
    cause: str = ""


class EndpointTokenInfo(Record, omit_defaults=False):
    """A token without its digest. `owner` is the member of a team who has created the token."""

    name: str
    owner: str
    create_time: int
