"""What is wrong with the servers, as the leader judges it. `orch status`, the web UI and the alerts display this."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Container, Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Final, final

from orch.common.protocols.status import HealthFinding, RejectedWork, ServerFacts, ServerHealth
from orch.core.raft.disk_speed import much_faster
from orch.model.errors import short_list
from orch.model.nodes.node import AGENT_ATTRIBUTE, DOWN, RAY_EXPIRY_ATTRIBUTE, Node
from orch.model.spec.files.durations import format_duration
from orch.model.values import DAY, SECOND

log: Final = logging.getLogger("orch.membership")

DEAD: Final = "dead"
LAGGING: Final = "lagging"
DEGRADED: Final = "degraded"
DISK: Final = "disk"
SLOW_DISK: Final = "slow_disk"
OVERLOAD: Final = "overload"
CERTIFICATE: Final = "certificate"
TOLERANCE: Final = "tolerance"
REDUNDANCY: Final = "redundancy"
SERVER_KINDS: Final = (DEAD, LAGGING, DEGRADED, DISK, SLOW_DISK, OVERLOAD, CERTIFICATE)

GRACE: Final = 5 * SECOND
"""How long a server is unhealthy before that is a finding. An election or one late heartbeat is none."""
LOG_AFTER: Final = 30 * SECOND
"""How long a finding lasts before it is logged. The servers of a cluster do not all start at once."""
CERTIFICATE_NOTICE: Final = 14 * DAY
_PRIVATE_RAY: Final = "127.0.0.1"
"""No other host can join a Ray at this address, such as that of `orch dev`."""
MAX_NAMED: Final = 5
GIB: Final = 1 << 30
LOW_SHARE: Final = 0.1
LOW_BYTES: Final = (2 * GIB, 50 * GIB)
"""Bounds of the free space that counts as low. Run data stops at 1 GiB, and a tenth of a huge disk is plenty."""


def findings(servers: Sequence[ServerHealth], tolerance: int, *, now: int) -> tuple[HealthFinding, ...]:
    """The findings for each server, the failure tolerance if a server is dead or lags, and what one failure costs."""
    leader = next((one.facts for one in servers if one.facts.is_leader), ServerFacts(id=0))
    listed = [finding for server in servers for finding in _of_server(server, leader, now)]
    listed += _slow_disks(servers)
    if any(finding.kind in (DEAD, LAGGING) for finding in listed):
        listed.append(_tolerance(servers, tolerance))
        if not tolerance:
            return tuple(listed)
    if message := _single_failure([one.facts for one in servers]):
        listed.append(HealthFinding(kind=REDUNDANCY, message=message))
    return tuple(listed)


def _single_failure(servers: Sequence[ServerFacts]) -> str:
    """What the loss of one machine would cost, if that is data or the quorum. A dead server has no known machine."""
    voters = [one for one in servers if one.is_voter]
    machines = Counter(_machine(one) for one in voters if _machine(one))
    if not machines:
        return ""
    ((machine, count),) = machines.most_common(1)
    if len(voters) - count > len(voters) // 2 or (len(servers) == 1 and machine == _PRIVATE_RAY):
        return ""
    subject = "the only voting server runs" if len(voters) == 1 else f"{count} of {len(voters)} voting servers run"
    if len(voters) == 2 and count == 1:
        risk = "there are only 2 voting servers: the loss of either stops all writes"
    elif all(_machine(one) == machine for one in servers):
        loss = "jobs, variables, history and the run data that is not in a bucket"
        risk = f"{subject} on {machine}: the cluster stops with that host, which has the only copy of {loss}"
    else:
        risk = f"{subject} on {machine}: the loss of that host stops all writes"
    return f"{risk}. Spread the servers over three hosts with `orch operator raft add-peer -host=HOST`"


def _machine(facts: ServerFacts) -> str:
    """The address of the server's host in Ray, which several raylets may share."""
    return facts.watched_at.rpartition(":")[0]


def _name(facts: ServerFacts) -> str:
    return f"server {facts.id} on {facts.host}" if facts.host else f"server {facts.id}"


def _slow_disks(servers: Sequence[ServerHealth]) -> Iterator[HealthFinding]:
    speeds = {one.facts.id: one.facts.disk_speed for one in servers}
    voters = [one.facts.id for one in servers if one.facts.is_voter]
    for facts in (one.facts for one in servers):
        if faster := much_faster(facts.id, speeds, voters):
            message = (
                f"the disk of {_name(facts)} is slow: a sync takes at least {facts.disk_speed.slow:.1f} s, and at "
                f"most {speeds[faster[0]].slowest * 1000:.0f} ms on server {faster[0]}"
            )
            yield HealthFinding(kind=SLOW_DISK, server=facts.id, message=message)


def _of_server(server: ServerHealth, leader: ServerFacts, now: int) -> Iterator[HealthFinding]:
    facts = server.facts
    name = _name(facts)
    if not server.is_healthy and now - server.stable_since >= GRACE:
        duration = format_duration((now - server.stable_since) // SECOND * SECOND)
        if facts.is_alive:
            message = f"{name} has lagged behind the leader for {duration}: {_lag(facts, leader)}"
            yield HealthFinding(kind=LAGGING, server=facts.id, message=message)
        else:
            message = f"{name} is down, and has been unhealthy for {duration}"
            yield HealthFinding(kind=DEAD, server=facts.id, message=message, is_critical=True)
    if facts.trouble:
        message = f"server {facts.id}: {facts.trouble}"
        yield HealthFinding(kind=DEGRADED, server=facts.id, message=message, is_critical=True)
    if facts.rejected:
        rejected = "; ".join(map(_rejected, facts.rejected))
        message = f"{name} is overloaded, and in the last minute has rejected {rejected}"
        yield HealthFinding(kind=OVERLOAD, server=facts.id, message=message)
    yield from _disk(facts, name)
    yield from _certificate(facts, name, now)


def _rejected(work: RejectedWork) -> str:
    namespace = f' of namespace "{work.namespace}"' if work.namespace else ""
    caller = f", most from {work.caller}" if work.caller else ""
    return f"{work.what}{namespace} ({work.count:,}{caller})"


def _lag(facts: ServerFacts, leader: ServerFacts) -> str:
    if (behind := leader.last_index - facts.last_index) > 0:
        return f"its log ends at entry {facts.last_index}, {behind} behind the leader's"
    return "it does not receive the leader's heartbeats in time"


def _disk(facts: ServerFacts, name: str) -> Iterator[HealthFinding]:
    free, size = facts.vitals.disk_free, facts.vitals.disk_size
    least, most = LOW_BYTES
    if size and free < min(max(size * LOW_SHARE, least), most):
        message = f"the disk of {name} is nearly full: {free / GIB:.1f} of {size / GIB:.1f} GiB are free"
        yield HealthFinding(kind=DISK, server=facts.id, message=message)


def _certificate(facts: ServerFacts, name: str, now: int) -> Iterator[HealthFinding]:
    """One finding for each server, so only the first certificate to expire is named."""
    vitals = facts.vitals
    certificates = (
        (vitals.certificate_expiry, vitals.certificate_file, "replace the file"),
        (vitals.ray_certificate_expiry, vitals.ray_certificate_file, "replace the file on all hosts, and restart Ray"),
    )
    expiry, file, advice = min((entry for entry in certificates if entry[0]), default=(0, "", ""))
    if expiry and expiry - now < CERTIFICATE_NOTICE:
        message = f"the TLS certificate {file} of {name} {_expires(expiry, now)}: {advice}"
        yield HealthFinding(kind=CERTIFICATE, server=facts.id, message=message, is_critical=expiry <= now)


def node_findings(nodes: Iterable[Node], server_hosts: Container[str], *, now: int) -> tuple[HealthFinding, ...]:
    """One finding for all hosts without a server on which Ray's certificate expires soon."""
    expiries = {}
    for node in nodes:
        seconds = node.attributes.get(RAY_EXPIRY_ATTRIBUTE, "")
        if seconds.isdecimal() and node.status != DOWN and int(seconds) * SECOND - now < CERTIFICATE_NOTICE:
            host = node.attributes.get(AGENT_ATTRIBUTE, node.name).removeprefix("node-")
            if host not in server_hosts:
                expiries[host] = int(seconds) * SECOND
    if not expiries:
        return ()
    first = min(expiries.values())
    message = (
        f"Ray's TLS certificate needs renewal on {short_list(list(expiries), MAX_NAMED)}; the first "
        f"{_expires(first, now)}: replace the files that RAY_TLS_SERVER_CERT and RAY_TLS_CA_CERT name, and restart Ray"
    )
    return (HealthFinding(kind=CERTIFICATE, message=message, is_critical=first <= now),)


def _expires(expiry: int, now: int) -> str:
    verb = "expired" if expiry <= now else "expires"
    return f"{verb} on {datetime.fromtimestamp(expiry // SECOND, UTC):%Y-%m-%d %H:%M} UTC"


def _tolerance(servers: Sequence[ServerHealth], tolerance: int) -> HealthFinding:
    voters = [one for one in servers if one.facts.is_voter]
    healthy = f"{sum(one.is_healthy for one in voters)} of {len(voters)} voters are healthy"
    outlook = f"{tolerance} more can fail" if tolerance else "one more failure stops all writes"
    return HealthFinding(kind=TOLERANCE, message=f"{healthy}: {outlook}", is_critical=not tolerance)


@final
class FindingLog:
    """Logs each lasting finding once, and its end."""

    def __init__(self) -> None:
        self._since: dict[tuple[str, int], int] = {}
        self._logged: dict[tuple[str, int], str] = {}

    def observe(self, listed: Sequence[HealthFinding], *, now: int) -> None:
        """Take the findings of one health poll."""
        messages = {(finding.kind, finding.server): finding.message for finding in listed}
        self._since = {key: self._since.get(key, now) for key in messages}
        for key in sorted(self._logged.keys() - messages.keys()):
            log.info("no longer true: %s", self._logged.pop(key))
        for key, message in messages.items():
            if key not in self._logged and now - self._since[key] >= LOG_AFTER:
                self._logged[key] = message
                log.warning("%s", message)
