"""A drain that moves a task to a second node, and a change of the leader among three servers."""

from tests.support.cluster import until
from tests.support.secured import job_of, secured, secured_follower, shell_task
from tests.support.ui_steps import JOURNEY, NO_GPUS, QUICK_UPDATE, SLEEP, cells, run, running, sign_in

pytestmark = JOURNEY


async def test_a_drain_moves_a_service_to_the_other_node(browser, tmp_path):
    async with secured(tmp_path) as api, browser.page(api.cluster.address) as page:
        api.cluster.start_node("first", options=NO_GPUS)
        await run(api, job_of("web", shell_task(SLEEP), group={"Update": QUICK_UPDATE, "Migrate": QUICK_UPDATE}))
        old = await api.alloc("web")
        api.cluster.start_node("second", options=NO_GPUS)
        await until(lambda: sum(node.is_ready for node in api.state.nodes()) == 2)
        await sign_in(page, api.root, f"clients/{old.node_id}")
        await page.click("Drain")
        await page.confirm("Drain", "moves 1 allocation off it")
        await page.see("Last drain complete")
        await page.click("web")
        await page.see("drained", row="first")
        await page.see("running", row="second")
        await page.wait("document.querySelector('h1 .chip.ok')?.innerText.includes('running')")
        assert [alloc.node_name for alloc in running(api, "web")] == ["second"]
        assert not await page.evaluate("document.querySelectorAll('.callout.bad').length")


async def test_three_servers_change_their_leader_and_the_page_follows(browser, tmp_path):
    async with secured_follower(tmp_path) as (api, _), browser.page(api.cluster.address) as page:
        page.expected.append("Failed to load resource")  # requests fail during an election
        await sign_in(page, api.root, "servers")
        await page.see("3 of 3 servers healthy", "1 more server can fail")
        peers = await cells(page, "Raft peers")
        assert sorted(row[1] for row in peers) == ["follower", "follower", "leader"]
        chosen = next(row[0] for row in peers if row[1] == "follower")
        old = api.cluster.server.id
        await page.click("Make leader", row=f"{chosen} follower")
        await page.confirm("Make leader", "1 election among 3 voters")
        await page.see("healthy", row=f"{chosen} leader")
        assert api.cluster.server.id != old
        await api.cluster.end_server(old)
        await page.see("2 of 3 voters are healthy")
        await page.click("Jobs")
        await run(api, job_of("afterwards", shell_task("true"), Type="batch"))
        await page.see("afterwards")
