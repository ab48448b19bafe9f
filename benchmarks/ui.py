"""How long the web UI's lists and capacity map take to become usable in a large cluster.

    python -m benchmarks.ui --nodes 10000 --allocations 100000

One process runs a server with ACLs, a scheduler and the fake nodes, and drives a headless Chromium. A figure is the
time from the start of a page load to the first frame that shows the page's rows or map. `first` is the first load after
the cluster was filled; the first page of all also fills the server's summary caches. The other figures are the median
and the slowest of the later loads.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import statistics
import tempfile
from pathlib import Path
from typing import Any, Final

from benchmarks.support import argument_parser, job, note, report
from orch.actors.wiring.fake_nodes import open_fake_nodes
from orch.config.settings.records import FakeNodeSettings
from tests.support.chromium import Page, chromium
from tests.support.secured import Secured, secured

ROWS: Final = "document.querySelector('main tbody tr')"
PAGES: Final = {
    "overview": ("overview", "document.querySelector('.figure')"),
    "jobs": ("jobs", ROWS),
    "nodes": ("clients", ROWS),
    "capacity_map": ("topology", "document.querySelector('canvas')?.height > 1"),
    "allocations": ("allocations", ROWS),
    "allocations_search": ("allocations?search=job-7", ROWS),
    "evaluations": ("evaluations", ROWS),
}
"""By name: the path, and the condition under which the page is usable."""
JOB_SIZE: Final = 100


async def fill(api: Secured, nodes: int, allocations: int) -> Any:
    """Start the fake nodes, and run jobs on them. Returns the agent of the nodes."""
    settings = FakeNodeSettings(actor="fleet", servers=("server-1",), size=nodes)
    agent = open_fake_nodes(settings, api.cluster.peers.seen_from("fleet"))
    api.cluster.peers.add("fleet", agent)
    while sum(node.is_ready for node in api.state.nodes()) < nodes:
        await asyncio.sleep(0.5)
    note(f"{nodes} nodes are ready")
    for first in range(0, allocations, JOB_SIZE):
        document = job(f"job-{first // JOB_SIZE}", count=min(JOB_SIZE, allocations - first), Update={"MaxParallel": 0})
        document["TaskGroups"][0]["Tasks"][0]["Resources"] = {"CPU": 250, "MemoryMB": 512}
        await api.ok("PUT", "/v1/jobs", {"Job": document})
    while (running := sum(alloc.client_status == "running" for alloc in api.state.allocs())) < allocations:
        note(f"{running} of {allocations} allocations are running")
        await asyncio.sleep(2)
    return agent


async def load(page: Page, path: str, condition: str) -> float:
    """Milliseconds until the page is usable, by the page's own clock."""
    source = (
        f"(function look() {{ requestAnimationFrame(({condition}) ? () => usableAt = performance.now() : look); }})()"
    )
    script = await page.send("Page.addScriptToEvaluateOnNewDocument", source=source)
    await page.open(path)
    elapsed = await page.wait("window.usableAt")
    await page.send("Page.removeScriptToEvaluateOnNewDocument", **script)
    return float(elapsed)


async def measure(directory: Path, wanted: argparse.Namespace) -> None:
    """Fill a cluster, and report the load times of each page."""
    config = {"nodes": wanted.nodes, "allocations": wanted.allocations}
    async with secured(directory, **{"audit.enabled": "0"}) as api, chromium(directory / "profile") as browser:
        async with browser.page(api.cluster.address) as page:
            await page.open("settings/tokens")
            await page.evaluate(f"sessionStorage.setItem('orch.token', {json.dumps(api.root)})")
            agent = await fill(api, wanted.nodes, wanted.allocations)
            for name, (path, condition) in PAGES.items():
                first, *later = [await load(page, path, condition) for _ in range(wanted.loads + 1)]
                for figure, value in (("first", first), ("p50", statistics.median(later)), ("max", max(later))):
                    report(f"ui.{name}.{figure}", value, "ms", **config)
                if wanted.screenshots:
                    await page.screenshot(wanted.screenshots / f"{name}.png")
        await agent.close()


def main() -> None:
    """Run the benchmark."""
    parser = argument_parser(__doc__, nodes=10_000)
    parser.add_argument("--allocations", type=int, default=100_000, help="at most 16 for each node")
    parser.add_argument("--loads", type=int, default=3, help="loads of each page after the first")
    parser.add_argument("--screenshots", type=Path, help="a directory for a screenshot of each page")
    wanted = parser.parse_args()
    if not 0 < wanted.allocations <= 16 * wanted.nodes or wanted.loads < 1:
        parser.error("--allocations must be from 1 to 16 times --nodes, and --loads at least 1")
    if wanted.screenshots:
        wanted.screenshots.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(measure(Path(directory), wanted))


if __name__ == "__main__":
    main()
