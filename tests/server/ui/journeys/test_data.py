"""The pages of named data."""

from __future__ import annotations

import asyncio
from pathlib import Path

import orch
from tests.support.chromium import Page
from tests.support.secured import Secured
from tests.support.ui_steps import JOURNEY, cells, downloaded, purge, sign_in

pytestmark = JOURNEY
BASE = "base-distilgpt2-pretrained"


def pipeline(cluster: orch.Cluster, directory: Path) -> list[str]:
    (directory / "text").write_bytes(bytes(3 << 20))
    for name in ("corpus", BASE, BASE):
        cluster.data.put(name, directory / "text")
    (code := directory / "code").mkdir()
    settings = {"cluster": cluster, "working_dir": code, "cpu": 50, "memory": 100}
    copy = ("sh", "-c", "mkdir out; cat a/* b/* > out/file")
    train = orch.run_command(*copy, name="train", inputs=["corpus:a", f"{BASE}:b"], publish=["model:out"], **settings)
    inputs = ["corpus:a", "model:b"]
    score = orch.run_command(*copy, name="score", inputs=inputs, publish=["scores:out"], after=train, **settings)
    score.wait("complete")
    cluster.data.tag("model", "best")
    cluster.data.note("model", "<b>first</b> try", meta={"loss": 0.5})
    return [score.id, train.id]


async def test_names_have_their_sizes_and_a_version_has_its_lineage(page: Page, api: Secured, tmp_path: Path) -> None:
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=api.root))
    jobs = await asyncio.to_thread(pipeline, cluster, tmp_path)
    await sign_in(page, api.root, "data")
    await page.see("scores")
    rows = await cells(page, "Named data")
    assert [(row[0], row[2], row[3], row[6], row[7]) for row in rows] == [
        (BASE, "2", "3 MiB", "6 MiB", ""),
        ("corpus", "1", "3 MiB", "3 MiB", ""),
        ("model", "1", "6 MiB", "6 MiB", "best"),
        ("scores", "1", "9 MiB", "9 MiB", ""),
    ]
    await page.audit("data")
    await page.click("model")
    await page.see("Lineage of model@1", "scores@1", "base-distilgpt2-pre…@2", "<b>first</b> try", "loss=0.5")
    titles = await page.evaluate("[...document.querySelectorAll('.graph title')].map((one) => one.textContent)")
    assert sorted(title.partition(",")[0] for title in titles) == [f"{BASE}@2", "corpus@1", "model@1", "scores@1"]
    await page.audit("data-lineage")
    await page.click(jobs[1])
    await page.see("Inputs", "Published", "corpus@1")
    assert [row[:3] for row in await cells(page, "Inputs")] == [["corpus@1", "a", "put"], [f"{BASE}@2", "b", "put"]]
    assert [row[0] for row in await cells(page, "Published")] == ["model@1"]
    await page.audit("job-data")
    await purge(page, api, *jobs)


async def test_a_versions_files_come_in_pages(page: Page, api: Secured, tmp_path: Path) -> None:
    (directory := tmp_path / "images" / "cat").mkdir(parents=True)
    for number in range(51):
        (directory / f"{number:02}.png").write_bytes(bytes(2048))
    cluster = orch.Cluster(orch.Client(api.cluster.address, token=api.root))
    await asyncio.to_thread(cluster.data.put, "images", directory.parent)
    await sign_in(page, api.root, "data/images")
    await page.see("Files of images@1", "Page 1 of 2, 51 in total")
    assert await cells(page, "Files") == [[f"cat/{number:02}.png", "2 KiB", "Download"] for number in range(50)]
    await page.audit("data-files")
    await page.click("Next")
    assert await downloaded(page, "cat/50.png") == "\0" * 2048
    await asyncio.to_thread(cluster.data.delete, "images", all=True)
