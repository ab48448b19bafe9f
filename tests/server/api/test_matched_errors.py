"""The phrases in API errors that clients match on. They must stay; all other errors are in orch's own words.

Most clients use only the status: python-nomad reads the code, and the Terraform provider and the autoscaler look for
"404" in the Go client's error.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest
from msgspec.structs import replace

from orch.core.operations.csi import check_volume, find_controller, updated_volume
from orch.core.state.store import StateStore
from orch.model.command import NodeRegister
from orch.model.errors import NoLeader, UserError
from orch.model.nodes.node import Node
from orch.model.volumes.volume import CSIControllerInfo, CSIInfo, CSIVolume
from tests.support.cluster import until
from tests.support.secured import job_of, secured, shell_task

NOBODY: Final = "00000000-0000-0000-0000-000000000001"
MATCHED_BY: Final = {
    "Permission denied": "nomad/api, api.go: PermissionDeniedErrorContent",
    "failed to create result paginator": "nomad/api, api.go: ResultPaginatorErrorContent",
    "Enforcing job modify index": "nomad/api, jobs.go: RegisterEnforceIndexErrPrefix; nomad-pack; orch's CLI and UI",
    "variable not found": "nomad/api, variables.go: ErrVariableNotFound",
    "has non-terminal jobs": "Terraform provider, resource_namespace.go and resource_node_pool.go: it retries",
    "has nodes": "Terraform provider, resource_node_pool.go: it retries",
    "already exist": "Terraform provider, csiErrIsRetryable: it stops retrying",
    "requested capacity": "Terraform provider, csiErrIsRetryable: it stops retrying",
    "cannot be updated": "Terraform provider, csiErrIsRetryable: it stops retrying",
    "validation:": "Terraform provider, csiErrIsRetryable: it stops retrying",
    "missing volume definition": "Terraform provider, csiErrIsRetryable: it stops retrying",
    "plugin has no controller": "Terraform provider, csiErrIsRetryable: it stops retrying",
    "does not support creating volumes": "Terraform provider, csiErrIsRetryable: it stops retrying",
    "has non-terminal allocations": "Terraform provider, resource_namespace.go: it retries",
    "Namespace not found": "Terraform provider, TestDataSourceNamespace",
    "node pool not found": "Terraform provider, data_source_node_pool_test.go",
    "invalid signal": "python-nomad, test_client.py",
    "cannot upload management tokens": "nomad/api, acl_test.go",
    "missing secret ID": "nomad/api, acl_test.go",
    "eval broker is enabled": "nomad/api, TestEvaluations_Delete",
    "eval not found": "nomad/api, TestEvaluations_Delete",
    "Invalid key value pair": "nomad/api, TestEvent_Stream_Err_InvalidQueryParam",
    "enforcing version": "nomad/api, TestJobs_Revert",
    "does not exist": "nomad/api, TestJobs_ScaleInvalidAction",
    "job source not found": "nomad/api, jobs_test.go",
    'invalid name "*".': "nomad/api, TestNamespaces_Register_Invalid",
    'id "nope" was not found in the Raft configuration': "nomad/api, TestOperator_RaftRemovePeerByID",
    "job scaling blocked due to active deployment": "autoscaler, the Nomad target plugin: it skips the action",
    "No cluster leader": "the nomad program, structs/errors.go; bootstrap scripts; orch.Client",
    "No path to region": "the nomad program, structs/errors.go",
    "ACL token not found": "the nomad program, structs/errors.go",
    "Unknown allocation": "the nomad program, structs/errors.go",
    "Unknown node": "the nomad program, structs/errors.go",
    "ACL support disabled": "orch migrate, for Nomad and orch; tests/server/api/http/test_http.py checks it",
    "ACL bootstrap already done (reset index: ": "the reset procedure, which reads the index",
    "job not found": "no client above, but the commonest error, so scripts may",
}
WHOLE_MESSAGES: Final = {
    "can't fail terminal deployment": "python-nomad, test_deployment.py",
    "can't resume terminal deployment": "python-nomad, test_deployment.py",
    "can't promote terminal deployment": "python-nomad, test_deployment.py",
    "can't set health of allocations for a terminal deployment": "python-nomad, test_deployment.py",
    "invalid acl token": "nomad/api, TestACLTokens_BootstrapInvalidToken",
    "Invalid request": "nomad/api, TestAgent_SchedulerWorkerConfig_BadRequest",
    "variable missing required Items object": "nomad/api, TestVariables_SimpleCRUD",
}
"""Errors that are compared for equality, so no advice can be added."""


def assert_keeps(phrase: str, error: object) -> None:
    if phrase in WHOLE_MESSAGES:
        assert phrase == str(error), f"matched by {WHOLE_MESSAGES[phrase]}"
    else:
        assert phrase in str(error), f"matched by {MATCHED_BY[phrase]}"


@pytest.mark.slow
async def test_errors_of_the_api_keep_the_matched_phrases(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=1) as api:
        await api.ok("PUT", "/v1/namespace", {"Name": "ml"})
        await api.ok("PUT", "/v1/node/pool/empty", {"Name": "empty"})
        stuck = job_of("stuck", shell_task("true"), Namespace="ml", NodePool="empty")
        web = job_of("web", shell_task("true"))
        for job in (stuck, web):
            await api.ok("PUT", "/v1/jobs", {"Job": job})
        for phrase, method, path, body in (
            ("failed to create result paginator", "GET", "jobs?filter=(", None),
            ("Enforcing job modify index", "PUT", "jobs", {"Job": web, "EnforceIndex": True}),
            ("variable not found", "GET", "var/none", None),
            ("has non-terminal jobs", "DELETE", "namespace/ml", None),
            ("has non-terminal jobs", "DELETE", "node/pool/empty", None),
            ("has nodes", "DELETE", "node/pool/default", None),
            ("No path to region", "GET", "jobs?region=none", None),
            ("ACL token not found", "GET", f"acl/token/{NOBODY}", None),
            ("Unknown allocation", "GET", f"client/fs/ls/{NOBODY}", None),
            ("Unknown node", "GET", f"client/stats?node_id={NOBODY}", None),
            ("ACL bootstrap already done (reset index: ", "PUT", "acl/bootstrap", None),
            ("job not found", "GET", "job/none", None),
        ):
            assert_keeps(phrase, (await api.raw(method, f"/v1/{path}", body))[1])
        assert_keeps("Permission denied", (await api.raw("GET", "/v1/jobs", token=""))[1])
        assert_keeps("No cluster leader", NoLeader())


@pytest.mark.slow
async def test_errors_keep_the_phrases_that_the_test_suites_of_clients_match(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=1) as api:
        await api.ok("PUT", "/v1/namespace", {"Name": "ml"})
        await api.ok("PUT", "/v1/jobs", {"Job": job_of("busy", shell_task("exec sleep 600"), Namespace="ml")})
        for count in (1, 2):
            group = {"Count": count, "Update": {"MaxParallel": 1, "HealthCheck": "manual"}}
            await api.ok("PUT", "/v1/jobs", {"Job": job_of("web", shell_task("exec sleep 600"), group=group)})
        await until(lambda: any(one.job_id == "web" and one.job_version == 1 for one in api.state.deployments()))
        ended = next(one.id for one in api.state.deployments() if one.job_id == "web" and one.job_version == 1)
        await api.ok("PUT", f"/v1/deployment/fail/{ended}")
        about = {"DeploymentID": ended, "All": True, "Pause": False, "HealthyAllocationIDs": [NOBODY]}
        health = "can't set health of allocations for a terminal deployment"
        upload = {"AccessorID": NOBODY, "SecretID": NOBODY.replace("1", "2"), "Type": "management"}
        busy = await api.alloc("busy")
        for phrase, method, path, body in (
            ("can't fail terminal deployment", "PUT", f"deployment/fail/{ended}", about),
            ("can't resume terminal deployment", "PUT", f"deployment/pause/{ended}", about),
            ("can't promote terminal deployment", "PUT", f"deployment/promote/{ended}", about),
            (health, "PUT", f"deployment/allocation-health/{ended}", about),
            ("invalid acl token", "PUT", "acl/bootstrap", {"BootstrapSecret": "word"}),
            ("Invalid request", "PUT", "agent/schedulers/config", {"num_schedulers": -1, "enabled_schedulers": []}),
            ("variable missing required Items object", "PUT", "var/empty", {}),
            ("has non-terminal allocations", "DELETE", "namespace/ml", None),
            ("Namespace not found", "GET", "namespace/none", None),
            ("node pool not found", "GET", "node/pool/none", None),
            ("invalid signal", "PUT", f"client/allocation/{busy.id}/signal", {"Signal": "NONE"}),
            ("cannot upload management tokens", "PUT", f"acl/token/{NOBODY}", upload),
            ("missing secret ID", "PUT", f"acl/token/{NOBODY}", {"AccessorID": NOBODY}),
            ("eval broker is enabled", "DELETE", "evaluations", {"EvalIDs": [NOBODY]}),
            ("Invalid key value pair", "GET", "event/stream?topic=Evaluation:::*", None),
            ("enforcing version", "PUT", "job/web/revert", {"JobID": "web", "EnforcePriorVersion": 9}),
            ("does not exist", "PUT", "job/web/scale", {"Target": {"Group": "none"}, "Count": 1}),
            ("job source not found", "GET", "job/web/submission?version=0", None),
            ('invalid name "*".', "PUT", "namespace", {"Name": "*"}),
            ('id "nope" was not found in the Raft configuration', "DELETE", "operator/raft/peer?id=nope", None),
            ("missing volume definition", "PUT", "volume/csi/data/create", {}),
            ("missing volume definition", "PUT", "volume/host/create", {}),
            ("validation:", "PUT", "volume/csi/data", {"Volumes": [{"ID": "data", "PluginID": "disk"}]}),
        ):
            assert_keeps(phrase, (await api.raw(method, f"/v1/{path}", body))[1])
        await api.ok("PUT", "/v1/operator/scheduler/configuration", {"PauseEvalBroker": True})
        assert_keeps("eval not found", (await api.raw("DELETE", "/v1/evaluations", {"EvalIDs": [NOBODY]}))[1])


def test_a_csi_plugin_that_cannot_create_volumes_is_not_retried() -> None:
    info = {"disk": CSIInfo(plugin_id="disk", healthy=True, controller_info=CSIControllerInfo())}
    for phrase, node in (
        ("plugin has no controller", Node(id=NOBODY, status="ready", csi_node_plugins=info)),
        ("does not support creating volumes", Node(id=NOBODY, status="ready", csi_controller_plugins=info)),
    ):
        store = StateStore()
        store.apply(2, NodeRegister(node=node))
        with pytest.raises(UserError) as caught:
            find_controller(store.snapshot(), "disk", "supports_create_delete")
        assert_keeps(phrase, caught.value)


def test_errors_of_csi_volumes_keep_the_matched_phrases() -> None:
    known = CSIVolume(id="data", plugin_id="disk", capacity=10)
    for phrase, wanted in (
        ("already exist", replace(known, plugin_id="other")),
        ("cannot be updated", replace(known, external_id="other")),
        ("requested capacity", replace(known, requested_capacity_max=5)),
    ):
        with pytest.raises(UserError) as caught:
            updated_volume(known, wanted)
        assert_keeps(phrase, caught.value)
    with pytest.raises(UserError) as caught:
        check_volume(replace(known, requested_capacity_min=9, requested_capacity_max=5), is_new=True)
    assert_keeps("requested capacity", caught.value)
