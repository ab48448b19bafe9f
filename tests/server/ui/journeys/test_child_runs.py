"""A run's page lists its children, and a child's page leads back."""

import asyncio

import orch
from tests.support.cluster import until
from tests.support.ui_steps import JOURNEY, sign_in

pytestmark = JOURNEY
DRIVER = "import orch; orch.run_command('true', name='trial', cpu=50, memory=64).wait('complete', 60)"


async def test_a_child_is_under_its_parent(page, api, tmp_path):
    (tmp_path / "driver.py").write_text(DRIVER)
    settings = {"cluster": orch.Cluster(orch.Client(api.cluster.address, token=api.root)), "working_dir": tmp_path}
    driver = await asyncio.to_thread(orch.run_script, tmp_path / "driver.py", cpu=50, memory=256, **settings)
    await until(lambda: api.state.job("default", driver.id).status == "dead")
    (child,) = api.state.jobs_below("default", driver.id)
    await sign_in(page, api.root, f"jobs/{driver.id}@default")
    await page.see("Child jobs", child.id, f"started by {driver.id}")
    await page.click(child.id)
    await page.see("Parent", driver.id)
    page.expected.append("404 (Not Found)")  # the open page follows a job that is purged
    for job in (driver, child):
        await api.ok("DELETE", f"/v1/job/{job.id}?purge=true")
