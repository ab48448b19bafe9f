"""What idle dedicated hosts cost Ray's head, and how true a hollow host is: `--only gcs,gcs-calibration`.

Real: the GCS, one server and one client host, all started by `orch agent` or by `ray start` and `orch up`, with the
settings that orch gives them. A proxy records every call that the client host's processes send to the GCS.

Simulated: all other hosts (`raylets_hollow.py`). Each replays the recorded calls under its own IDs, keeps the same
subscriptions and the resource stream, and responds to the GCS's health checks and load queries. No hollow host calls
orch's server, and none uses TLS or a real network. In `gcs` all hosts first leave their records and then subscribe, so
the cost of joining is left to `head_move.py`. If the file limit allows fewer connections than the hosts have
processes, processes share connections: the figures name the number of connections.
"""

from __future__ import annotations

import argparse
import asyncio
import time
from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

from benchmarks.hosts.raylets_hollow import HollowFleet
from benchmarks.hosts.raylets_rig import CYCLE_SECONDS, SETTLE_SECONDS, Rig, run_isolated
from benchmarks.hosts.raylets_script import Script
from benchmarks.hosts.raylets_trace import POLL, Call, Recorder
from benchmarks.hosts.usage import Meter
from benchmarks.support import note, report, spread

HOSTS: Final = (1000, 3000, 10_000)
TOLERANCE: Final = 0.1
PROBE_PAUSE: Final = 0.1
LATE_HOSTS: Final = 20
"""These hosts join during the calibration, so that both compared hosts get announcements."""


def measure_idle(wanted: argparse.Namespace) -> None:
    """Print the usage of the GCS for each number of hosts."""
    for hosts in wanted.hosts or HOSTS:
        run_isolated(idle, hosts, wanted)


def calibrate(wanted: argparse.Namespace) -> None:
    """Print the calls of a real and of a hollow host by method. Fails if they differ by more than `TOLERANCE`."""
    for mode in (calibrate_dedicated, calibrate_shared):
        run_isolated(mode, 1, wanted)


async def idle(rig: Rig, hosts: int, seconds: int) -> None:
    """One run of `gcs`."""
    await rig.start_dedicated()
    fleet = HollowFleet(Script(rig.start_calls), hosts)
    await fleet.start(hosts, rig.address)
    await fleet.replay(fleet.script.writes, "registered")
    await listen(rig, fleet, seconds)
    await measure(rig, fleet, "gcs.idle", seconds)


async def listen(rig: Rig, fleet: HollowFleet, seconds: int) -> None:
    """Open the registered hosts' subscriptions and streams, and begin their periodic calls."""
    await fleet.replay(fleet.script.listening, "subscribed")
    period = min(seconds, CYCLE_SECONDS)
    cycle = fleet.script.cycle(await rig.idle_calls(period))
    note(f"each host repeats every {period} s: {dict(Counter(step.call.method for step in cycle))}")
    for host in fleet.hosts.values():
        fleet.spawn(host.repeat(cycle, period))
    await asyncio.sleep(SETTLE_SECONDS)


async def measure(rig: Rig, fleet: HollowFleet, name: str, seconds: int, **config: Any) -> None:
    """Print the usage of the real processes and the hollow hosts' traffic. Fails if the GCS has lost a host."""
    hosts, before = len(fleet.hosts), fleet.counts.copy()
    meter = Meter(rig.processes())
    responses = await _time_responses(rig, fleet, seconds)
    config |= {"hosts": hosts, "seconds": seconds, "connections": len(fleet.channels)}
    meter.report(name, **config)
    spread(f"{name}.response", responses, hosts=hosts)
    for what, count in sorted((fleet.counts - before).items()):
        report(f"{name}.rate.{what}", count / seconds, "1/s", **config)
    fleet.check()
    alive = await fleet.count_alive(rig.address)
    assert alive == hosts, f"the GCS has declared {hosts - alive} hollow hosts dead"


async def _time_responses(rig: Rig, fleet: HollowFleet, seconds: int) -> list[float]:
    """How long the GCS's main thread takes to respond to a small call, including the hollow hosts' own delay."""
    responses, end = [], time.monotonic() + seconds
    while (began := time.monotonic()) < end:
        await fleet.count_alive(rig.address, first=1)
        responses.append(time.monotonic() - began)
        await asyncio.sleep(PROBE_PAUSE)
    return responses


async def calibrate_dedicated(rig: Rig, _: int, seconds: int) -> None:
    """Compare with a host of `orch agent`."""
    await rig.start_dedicated()
    await _calibrate(rig, "dedicated", seconds)


async def calibrate_shared(rig: Rig, _: int, seconds: int) -> None:
    """Compare with a host of `ray start`."""
    await rig.start_shared(LATE_HOSTS, has_ledger=False)
    await _calibrate(rig, "shared", seconds)


async def _calibrate(rig: Rig, mode: str, seconds: int) -> None:
    """The hosts are compared in a later period than the period that the hollow host repeats."""
    period = min(seconds, CYCLE_SECONDS)
    fleet = HollowFleet(Script(rig.start_calls), LATE_HOSTS + 1)
    recorder = Recorder(rig.address)
    await recorder.start()
    (host,) = await fleet.start(1, recorder.address)
    await host.replay(fleet.script.start)
    await asyncio.sleep(1)
    # The number of polls during a start depends on how the announcements of the host's own start fall together.
    starts = ([call for call in calls if call.method != POLL] for calls in (rig.start_calls, recorder.calls))
    differing = _compare(f"{mode}.start", *starts)
    fleet.spawn(host.repeat(fleet.script.cycle(await rig.idle_calls(period)), period))
    began = time.monotonic()
    for late_host in await fleet.start(LATE_HOSTS, rig.address):
        await late_host.replay([step for step in fleet.script.start if step.call.method == "RegisterNode"])
        await asyncio.sleep(period / LATE_HOSTS / 2)
    await asyncio.sleep(began + period - time.monotonic())
    later = ([call for call in calls if call.at >= began] for calls in (rig.recorder.calls, recorder.calls))
    differing += _compare(f"{mode}.running", *later)
    fleet.check()
    assert not differing, f"the hollow host differs from the real host in {', '.join(differing)}"


def _compare(phase: str, real: Sequence[Call], hollow: Sequence[Call]) -> list[str]:
    """Returns the methods that differ. A periodic call may fall on either side of the period's end."""
    real_calls, hollow_calls = (Counter(call.method for call in calls) for calls in (real, hollow))
    differing = []
    for method in sorted(real_calls | hollow_calls):
        report(f"gcs.calibration.{phase}.{method}", hollow_calls[method], "calls", real=real_calls[method])
        if abs(hollow_calls[method] - real_calls[method]) > max(TOLERANCE * real_calls[method], 1):
            differing.append(f"{phase}.{method}")
    real_bytes, hollow_bytes = (sum(len(c.request) + c.response_bytes for c in calls) for calls in (real, hollow))
    report(f"gcs.calibration.{phase}.bytes", hollow_bytes, "bytes", real=real_bytes)
    if abs(hollow_bytes - real_bytes) > TOLERANCE * real_bytes:
        differing.append(f"{phase}.bytes")
    return differing
