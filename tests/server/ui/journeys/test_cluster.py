"""Run the cluster: capacity, nodes, volumes, variables, policies and tokens."""

from __future__ import annotations

import time

from msgspec.structs import replace

from orch.model.command import CSIVolumeRegister, NodeDeregister, NodeRegister
from orch.model.volumes.volume import CSIInfo, CSIVolume
from tests.support.broker_cluster import make_node
from tests.support.chromium import Page
from tests.support.secured import Secured, job_of, shell_task
from tests.support.ui_steps import JOURNEY, NO_GPUS, SLEEP, conflicts, run, sign_in

pytestmark = JOURNEY


async def test_capacity_map_eligibility_and_drain(page: Page, api: Secured) -> None:
    api.cluster.start_node("spare", datacenter="spare", options=NO_GPUS)
    await run(api, job_of("tenant", shell_task(SLEEP), Datacenters=["spare"]))
    node_id = (await api.alloc("tenant")).node_id
    await sign_in(page, api.root, "topology?group=Datacenter&job=tenant")
    await page.see("tenant runs on 1 node")
    await page.see("32 MiB of", row="spare")
    await page.evaluate("document.querySelector('canvas[aria-label*=spare]').focus()")
    await page.see("Node spare", "Allocations 1")
    await page.audit("capacity")
    await page.press("Enter")
    await page.click("Drain")
    await page.see("moves 1 allocation")
    await api.ok("PUT", f"/v1/node/{node_id}/eligibility", {"Eligibility": "ineligible"})
    await conflicts(page, "Drain", "the node spare")
    assert api.state.node(node_id).last_drain is None
    await page.click("Mark eligible")
    await page.confirm("Mark eligible")
    await page.click("Mark ineligible")
    await page.confirm("Mark ineligible", "stops none of its 1 allocation")
    await page.see("Mark eligible", "Host memory")
    assert api.state.node(node_id).scheduling_eligibility == "ineligible"
    await page.audit("node")
    await page.click("Drain")
    await page.fill("minutes", "1")
    await page.audit("dialog-drain")
    await page.confirm("Drain", "moves 1 allocation off it", "after 1 minute")
    await page.see("Last drain complete")
    await page.click("Nodes")
    await page.see("ineligible", row="spare")
    await page.audit("nodes")


async def test_volumes_variables_policies_and_tokens(page: Page, api: Secured) -> None:
    volume = {"Name": "datasets", "PluginID": "mkdir", "NodeID": api.cluster.nodes["n1"].client.node_id}
    await api.ok("PUT", "/v1/volume/host/create", {"Volume": volume})
    await sign_in(page, api.root, "storage")
    await page.see("ready", row="datasets")
    await page.audit("storage")
    await page.click("Delete", row="datasets")
    await page.fill("confirmation", "datasets")
    await page.confirm("Delete", "deletes 1 volume")
    await page.see("There are no dynamic host volumes")

    await page.click("Variables")
    await page.click("Create")
    await page.fill("path", "app/db")
    await page.fill("key.0", "password")
    await page.fill("value.0", "hunter2")
    await page.confirm("Create", "adds 1 item")
    await page.see("••••••••", row="password")
    assert "hunter2" not in await page.evaluate("document.body.innerHTML")
    await page.click("Edit")
    await page.fill("value.0", "mine")
    await api.ok("PUT", "/v1/var/app/db", {"Items": {"password": "theirs"}})
    await conflicts(page, "Save", "the variable app/db")
    await page.click("Show password")
    await page.see("theirs")
    await page.audit("variable")
    await page.click("Variables")
    await page.see("default", row="app/db")
    await page.audit("variables")

    await page.click("Access")
    await page.click("Policies")
    await page.click("Create policy")
    await page.fill("Name", "viewer")
    await page.confirm("Create", "creates 1 policy")
    await page.click("Create policy")
    await page.fill("Name", "viewer")
    await page.click("Create")
    await page.see("The policy viewer already exists")
    await page.click("Cancel")
    await page.click("Tokens")
    await page.click("Create token")
    await page.fill("name", "intern")
    await page.fill("policies", "viewer")
    await page.confirm("Create", "1 token with 1 policy")
    secret = await page.wait("document.querySelector('.secret')?.innerText")
    assert (await api.ok("GET", "/v1/acl/token/self", token=secret))["Policies"] == ["viewer"]
    await page.audit("tokens")
    await page.click("Policies")
    await page.click("Edit", row="viewer")
    await page.fill("Rules", 'node { policy = "read" }')
    await page.audit("dialog-policy")
    await page.confirm("Save", "permissions of 1 token and 0 roles")
    assert await api.ok("GET", "/v1/nodes", token=secret)
    await page.audit("policies")
    await page.click("Edit", row="viewer")
    await page.see("permissions of 1 token")
    await api.ok("PUT", "/v1/acl/policy/viewer", {"Name": "viewer", "Rules": 'node { policy = "write" }'})
    await conflicts(page, "Save", "the policy viewer")
    await api.ok("PUT", "/v1/acl/role", {"Name": "interns", "Policies": [{"Name": "viewer"}]})
    await page.click("Roles")
    await page.see("viewer", row="interns")
    await page.audit("roles")
    await page.click("Tokens")
    await page.click("Delete", row="intern")
    await page.fill("confirmation", "intern")
    await page.confirm("Delete", "revokes 1 token")
    assert api.state.acl_token_by_secret(secret) is None


async def test_a_down_node_and_its_csi_plugin(page: Page, api: Secured) -> None:
    plugins = {"nfs": CSIInfo(plugin_id="nfs", provider="nfs.csi.example")}
    node = make_node("00000000-0000-4000-8000-000000000001", status="down", status_updated_at=int(time.time()))
    replica = api.cluster.server.replica
    await replica.propose(NodeRegister(node=replace(node, name="rack7", datacenter="lost", csi_node_plugins=plugins)))
    volume = CSIVolume(id="checkpoints", namespace="default", name="checkpoints", plugin_id="nfs")
    await replica.propose(CSIVolumeRegister(volumes=(volume,)))
    await sign_in(page, api.root, "")
    await page.see("down", row="rack7")
    await page.audit("overview-node-down")
    await page.click("rack7")
    await page.see("down", "Datacenter lost")
    await page.audit("node-down")
    await page.click("Nodes")
    await page.see("down", row="rack7")
    await page.audit("nodes-down")
    await page.click("Storage")
    await page.see("unschedulable", row="checkpoints")
    await page.see("0 of 1 healthy", row="nfs.csi.example")
    await page.audit("storage-csi")
    await page.click("Deregister", row="checkpoints")
    await page.fill("confirmation", "checkpoints")
    await page.confirm("Deregister", "removes 1 volume")
    await page.see("There are no CSI volumes")
    await replica.propose(NodeDeregister(node_id=node.id))
