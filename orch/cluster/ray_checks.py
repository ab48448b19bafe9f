"""Whether the Ray cluster is set up for orch. `orch up` warns about each problem; `orch doctor` lists them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Final, NamedTuple

from orch.actors.hosts.dedicated import is_dedicated
from orch.actors.hosts.survey import Report
from orch.actors.supervisor import Host
from orch.cluster.changes import newest
from orch.cluster.placement import is_autoscaled, is_spot
from orch.common.rpc.host_resource import HOST_RESOURCE
from orch.config.files.layers import OPTION, flag, under
from orch.config.settings.ray_settings import (
    DEFAULT_LOAD_PERIOD_MS,
    LOAD_PERIOD,
    LONG_LIMITS,
    SHORT_LIMITS,
    load_period_ms,
)
from orch.model.options.node import RAY_LEDGER

RECONNECT_SECONDS: Final = 600
"""The shortest time for which orch should outlive Ray's head."""
MAX_LEDGER_HOSTS: Final = 2000
MAX_SHARED_HOSTS: Final = 10_000
"""The largest shared Ray that `benchmarks.sizes` measures, with the ledger and without. A larger one gets a warning."""
_DEFAULT_RECONNECT: Final = "60"
_SHOWN_HOSTS: Final = 5


class RayCheck(NamedTuple):
    """The result of one check. It passed if `fix` is empty."""

    text: str
    fix: str = ""
    is_severe: bool = False


def check_token(reports: Mapping[Host, Report]) -> Iterator[RayCheck]:
    """Whether Ray requires a token. `orch up` rejects a Ray that does not."""
    modes = {report.ray["auth"] for report in reports.values() if report.ray}
    if modes - {"token"}:
        yield RayCheck(
            "Ray has no authentication: anyone who reaches its ports can run programs and bypass orch's ACLs",
            "run `ray get-auth-token --generate`, copy ~/.ray/auth_token to every host, "
            'and restart Ray after `eval "$(orch ray-env)"`, which sets RAY_AUTH_MODE=token',
            is_severe=True,
        )
    elif modes:
        yield RayCheck("Ray requires a token")


def check_ray(reports: Mapping[Host, Report]) -> Iterator[RayCheck]:
    """One result for each setting, naming the hosts that have it wrong."""
    settings = {host: report.ray for host, report in reports.items() if report.ray}
    if not settings:
        return

    hosts = partial(_hosts_with, settings)
    if wrong := hosts(_gives_up_early):
        yield RayCheck(
            f"orch stops on {wrong} if Ray's head is away for {_shortest(settings)} s; tasks keep running, unmanaged",
            "restart Ray there with RAY_gcs_rpc_server_reconnect_timeout_s=3600",
            is_severe=True,
        )
    else:
        yield RayCheck(f"orch outlives Ray's head by {_shortest(settings)} s")
    if wrong := hosts(lambda ray: ray.get("memory_monitor_refresh_ms") != "0"):
        yield RayCheck(
            f"Ray's memory monitor is on for {wrong}: nodes offer less memory, and Ray kills orch if a host runs short",
            "restart Ray there with RAY_memory_monitor_refresh_ms=0 RAY_worker_oom_score_adjustment=0",
        )
    elif wrong := hosts(lambda ray: _number(ray.get("worker_oom_score_adjustment", "1000")) > 0):
        yield RayCheck(
            f"out of memory, the kernel on {wrong} kills orch before any task",
            "restart Ray there with RAY_worker_oom_score_adjustment=0",
        )
    else:
        yield RayCheck("Ray's memory monitor is off")
    pods = [host for host, values in settings.items() if "kuberay" in values and _may_run_server(reports[host])]
    if any(not host.resource.startswith(HOST_RESOURCE) for host in pods):
        yield RayCheck(
            "KubeRay pods are named by their address, so a restarted pod does not find its data",
            "give each server pod a persistent volume and the resource orch_host_<name>, and turn off KubeRay's idle "
            "termination, which does not count orch's actors as activity",
        )


def _may_run_server(report: Report) -> bool:
    return report.is_enabled and flag(report.layer, "server.enabled") is not False


def check_withheld(reports: Mapping[Host, Report]) -> Iterator[RayCheck]:
    """The hosts on which orch uses what the operator kept from Ray, and has not said that they are to run tasks."""
    unasked = {
        host: report.ray
        for host, report in reports.items()
        if report.runs_node and flag(report.layer, "client.enabled") is None and not is_dedicated(host)
    }
    for withheld in sorted({ray["withheld"] for ray in unasked.values() if "withheld" in ray}):
        hosts = _hosts_with({host: ray for host, ray in unasked.items() if ray.get("withheld") == withheld}, bool)
        yield RayCheck(
            f"Ray was started with {withheld} on {hosts}, but orch runs tasks on that capacity",
            "to keep tasks off a host, restart Ray there with --labels orch/client=false; "
            "orch/client=true ends this warning",
        )


def check_server_hosts(servers: Mapping[Host, Report]) -> Iterator[RayCheck]:
    """The servers whose hosts may be taken away. A worker that the operator chose for a server counts as lasting."""
    passing = {
        host: report.ray
        for host, report in servers.items()
        if is_spot(host) or (is_autoscaled(host, report) and not flag(report.layer, "server.enabled"))
    }
    if passing:
        loss = _loss_without(len(passing), len(servers))
        yield RayCheck(
            f"servers run on spot or autoscaled workers ({_hosts_with(passing, lambda _: True)}): "
            f"if those hosts go, {loss}",
            "run the servers on hosts with lasting disks: start Ray there with --labels orch/server=true before the "
            "first `orch up`, or replace the servers as docs/recovery.md describes",
        )


def _loss_without(lost: int, servers: int) -> str:
    """What a cluster loses with that many of its servers."""
    if lost == servers:
        return "all jobs, tokens, variables, history and the run data that is not in a bucket are lost with them"
    if servers - lost > servers // 2:
        return "the cluster tolerates fewer failures until the servers are replaced"
    return "the cluster loses its quorum, and stops until it is recovered"


def check_health_limits(reports: Mapping[Host, Report]) -> Iterator[RayCheck]:
    """Whether raylets survive a partition. Only the head's limits count, but any host may become the head."""
    settings = {host: report.ray for host, report in reports.items() if report.ray}

    def is_short(ray: Mapping[str, str]) -> bool:
        return any(_number(ray.get(name, "")) < limit for name, limit in LONG_LIMITS.items())

    if unset := _hosts_with(settings, lambda ray: not SHORT_LIMITS.keys() <= ray.keys()):
        missing = [f"RAY_{name}" for name in SHORT_LIMITS if any(name not in ray for ray in settings.values())]
        yield RayCheck(
            f"Ray's health-check limits are not set on {unset} ({', '.join(missing)}): "
            "raylets may exit after a partition of about a minute",
            'restart Ray there after `eval "$(orch ray-env)"`; for the head, restart Ray on all hosts and run '
            "`orch up`. `orch ray-env -short-health-checks` keeps the short limits",
        )
    elif short := _hosts_with(settings, is_short):
        yield RayCheck(f"Ray's health-check limits are set short on {short}: raylets exit after a long partition")
    elif settings:
        yield RayCheck("Ray's health-check limits are long: raylets outlast a partition of ten minutes")


def check_size(reports: Mapping[Host, Report], hosts: int) -> Iterator[RayCheck]:
    """Whether a Ray of this many hosts may have outgrown its mode. Every raylet hears of each change of any ledger."""
    if any(map(is_dedicated, reports)):
        yield RayCheck(f"{hosts} dedicated host(s)")
        return
    stored = newest(report.stored for report in reports.values() if report.stored is not None)
    layers = [report.over(stored.values if stored else {}) for report in reports.values() if report.runs_node]
    ledgers = [layer for layer in layers if RAY_LEDGER.of(under(layer, OPTION))]
    dedicate = "run `orch agent` with ray { dedicated = true } on all hosts, as docs/deployment.md describes"
    if hosts > MAX_SHARED_HOSTS:
        yield RayCheck(
            f"Ray has {hosts} hosts, and over {MAX_SHARED_HOSTS} that are not dedicated may overload its head",
            f"{dedicate}; or split the hosts into regions",
        )
    elif hosts > MAX_LEDGER_HOSTS and ledgers:
        key = OPTION + RAY_LEDGER.name
        own = sorted({report.layer[key].source for report in reports.values() if flag(report.layer, key)})
        first = f"remove {RAY_LEDGER.name} from the hosts' files, such as {own[0]}, and " if own else ""
        yield RayCheck(
            f"Ray has {hosts} hosts, and with the ledger over {MAX_LEDGER_HOSTS} may overload its head",
            f"if Ray runs no work of yours on orch's nodes, {first}run `orch up -option {RAY_LEDGER.name}=false`; "
            f"or {dedicate}",
        )
    for head in (report.ray for report in reports.values() if "head" in report.ray):
        given = _number(head.get(LOAD_PERIOD, "")) or DEFAULT_LOAD_PERIOD_MS
        if (needed := load_period_ms(hosts, given)) != given:
            yield RayCheck(
                f"Ray's head asks each of its {hosts} hosts for its load every {given} ms, which may overload the head",
                f"restart Ray with RAY_{LOAD_PERIOD}={needed} on the head's host",
            )


def _hosts_with(settings: Mapping[Host, Mapping[str, str]], is_wrong: Callable[[Mapping[str, str]], object]) -> str:
    labels = [host.label for host, values in settings.items() if is_wrong(values)]
    more = f" and {len(labels) - _SHOWN_HOSTS} more" if len(labels) > _SHOWN_HOSTS else ""
    return ", ".join(labels[:_SHOWN_HOSTS]) + more


def _number(text: str) -> int:
    return int(text) if text.isdecimal() else 0


def _reconnect_seconds(ray: Mapping[str, str]) -> int:
    return _number(ray.get("gcs_rpc_server_reconnect_timeout_s", _DEFAULT_RECONNECT))


def _gives_up_early(ray: Mapping[str, str]) -> bool:
    return _reconnect_seconds(ray) < RECONNECT_SECONDS


def _shortest(settings: Mapping[Host, Mapping[str, str]]) -> int:
    return min(map(_reconnect_seconds, settings.values()))
