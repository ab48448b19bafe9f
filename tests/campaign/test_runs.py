"""The fault campaign on three real hosts: three faults in CI, and twenty in the extended tests."""

from __future__ import annotations

import os
import re
import shutil
import sys
import tempfile
from pathlib import Path

import pytest

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(
        sys.platform != "linux" or os.geteuid() != 0 or not Path("/dev/loop-control").exists(),
        reason="the hosts' namespaces and disks need root and loop devices on Linux",
    ),
]

HARD_FAULTS = (
    # The head closes idle connections during the partition, and must still announce the restarted server.
    "isolate:head:45", "kill-server:head:1",
    "isolate:leader:20", "split:plain:45", "stop-raylet:plain:40", "kill-raylet:plain:1", "kill-agent:plain:1",
    "kill-gcs:head:1", "kill-host:head:5", "takeover:head:20", "kill-all:head:1",
    "full:leader:5", "stall:leader:20", "wipe:leader:1", "stop-server:leader:5", "kill-node:leader:1",
    "flip:leader:1", "replace:plain:1",
)  # fmt: skip


def run_without_violations(faults):
    from benchmarks.campaign.__main__ import TOOLS, run_campaign
    from benchmarks.campaign.report import render

    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        pytest.skip(f"needs {', '.join(missing)}")
    root = Path(tempfile.mkdtemp(prefix="campaign-", dir="/tmp"))
    root.chmod(0o755)
    report = run_campaign(root, faults, seed=1)
    print(render([report]))
    assert (report.violations, len(report.outcomes)) == ([], len(faults)), f"the logs are in {root}"
    return root


@pytest.mark.extended
def test_three_faults_lose_nothing_and_need_no_operator():
    from benchmarks.campaign.faults import parse

    root = run_without_violations(
        [parse(one) for one in ("isolate:leader:5", "kill-server:leader:1", "kill-host:both:1")]
    )
    logs = "".join(log.read_text() for log in root.glob("*/agent.log"))
    moves = re.findall(r"the Ray head moves from (\w) to (\w)", logs)  # the first head is whichever host starts first
    assert any(old != new for old, new in moves), "a new head on the same host stops the old Ray"
    shutil.rmtree(root)


@pytest.mark.extended
def test_twenty_faults_lose_nothing_and_need_no_operator():
    from benchmarks.campaign.faults import NETWORK_KINDS, draw, parse

    faults = [*map(parse, HARD_FAULTS), *draw(20 - len(HARD_FAULTS), seed=1, kinds=NETWORK_KINDS, durations=(5,))]
    shutil.rmtree(run_without_violations(faults))
