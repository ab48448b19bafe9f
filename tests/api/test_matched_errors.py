"""The phrases in API errors that clients match on. They must stay; all other errors are in orch's own words.

Most clients use only the status: python-nomad reads the code, and the Terraform provider and the autoscaler look for
"404" in the Go client's error.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest
from msgspec.structs import replace

from orch.model.errors import NoLeader, UserError
from orch.model.volume import CSIVolume
from orch.requests.csi import check_volume, updated_volume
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
    "job scaling blocked due to active deployment": "autoscaler, the Nomad target plugin: it skips the action",
    "No cluster leader": "the nomad program, structs/errors.go; bootstrap scripts; orch.Client",
    "No path to region": "the nomad program, structs/errors.go",
    "ACL token not found": "the nomad program, structs/errors.go",
    "Unknown allocation": "the nomad program, structs/errors.go",
    "Unknown node": "the nomad program, structs/errors.go",
    "ACL support disabled": "orch migrate, for Nomad and orch; tests/api/server/test_http.py checks it",
    "ACL bootstrap already done (reset index: ": "the reset procedure, which reads the index",
    "job not found": "no client above, but the commonest error, so scripts may",
}


def assert_keeps(phrase: str, error: object) -> None:
    assert phrase in str(error), f"matched by {MATCHED_BY[phrase]}"


@pytest.mark.slow
async def test_errors_of_the_api_keep_the_matched_phrases(tmp_path: Path) -> None:
    async with secured(tmp_path, nodes=1) as api:
        await api.ok("PUT", "/v1/namespace", {"Name": "ml"})
        await api.ok("PUT", "/v1/node/pool/empty", {"Name": "empty"})
        stuck = job_of("stuck", shell_task("true"), Namespace="ml", NodePool="empty")
        web = job_of("web", shell_task("exec sleep 600"))
        web["TaskGroups"][0]["Update"] = {"MaxParallel": 1, "HealthCheck": "manual"}
        for job in (stuck, web):
            await api.ok("PUT", "/v1/jobs", {"Job": job})
        await until(lambda: any(one.job_id == "web" for one in api.state.deployments()))
        scaling = {"Target": {"Group": web["TaskGroups"][0]["Name"]}, "Count": 2}
        for phrase, method, path, body in (
            ("failed to create result paginator", "GET", "jobs?filter=(", None),
            ("Enforcing job modify index", "PUT", "jobs", {"Job": web, "EnforceIndex": True}),
            ("variable not found", "GET", "var/none", None),
            ("has non-terminal jobs", "DELETE", "namespace/ml", None),
            ("has non-terminal jobs", "DELETE", "node/pool/empty", None),
            ("has nodes", "DELETE", "node/pool/default", None),
            ("job scaling blocked due to active deployment", "PUT", "job/web/scale", scaling),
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


def test_errors_of_csi_volumes_keep_the_matched_phrases() -> None:
    known = CSIVolume(id="data", plugin_id="disk", capacity=10)
    for phrase, wanted in (
        ("already exist", replace(known, plugin_id="other")),
        ("requested capacity", replace(known, requested_capacity_max=5)),
    ):
        with pytest.raises(UserError) as caught:
            updated_volume(known, wanted)
        assert_keeps(phrase, caught.value)
    with pytest.raises(UserError) as caught:
        check_volume(replace(known, requested_capacity_min=9, requested_capacity_max=5), is_new=True)
    assert_keeps("requested capacity", caught.value)
