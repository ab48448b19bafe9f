"""Rules of the ACL endpoints, and of job writes that depend on the caller."""

from __future__ import annotations

import uuid
from pathlib import Path

from tests.support.secured import job_of, secured, shell_task

WRITER = 'namespace "default" { policy = "write" }'


async def test_immutable_fields_of_a_token_cannot_be_changed(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/acl/policy/p", {"Name": "p", "Rules": WRITER})
        token = await api.ok("PUT", "/v1/acl/token", {"Type": "client", "Policies": ["p"], "ExpirationTTL": "1h"})
        path = f"/v1/acl/token/{token['AccessorID']}"
        assert (await api.ok("PUT", path, {**token, "Name": "new"}))["ExpirationTime"] == token["ExpirationTime"]
        for change, words in (
            ({"ExpirationTTL": "10m"}, "ExpirationTTL is fixed"),
            ({"ExpirationTime": "2099-01-01T00:00:00Z"}, "ExpirationTime is fixed"),
            ({"Global": True}, "a local token cannot become global"),
            ({"SecretID": str(uuid.uuid4())}, "cannot update SecretID"),
        ):
            status, text = await api.raw("PUT", path, {**token, **change})
            assert status == 400 and words in text


async def test_a_client_token_can_be_uploaded(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        await api.ok("PUT", "/v1/acl/policy/p", {"Name": "p", "Rules": WRITER})
        token = {"AccessorID": str(uuid.uuid4()), "SecretID": str(uuid.uuid4()), "Type": "client", "Policies": ["p"]}
        path = f"/v1/acl/token/{token['AccessorID']}"
        for change in ({"Type": "management", "Policies": []}, {"SecretID": "short"}, {"SecretID": api.root},
                       {"SecretID": ""}, {"SecretID": token["AccessorID"]}):  # fmt: skip
            assert (await api.raw("PUT", path, {**token, **change}))[0] == 400
        await api.ok("PUT", path, token)
        own = await api.ok("GET", "/v1/acl/token/self", token=str(token["SecretID"]))
        assert own["AccessorID"] == token["AccessorID"]


async def test_only_management_registers_while_registration_is_rejected(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        writer = await api.secret("writer", WRITER)
        config = {"SchedulerAlgorithm": "binpack", "RejectJobRegistration": True}
        await api.ok("PUT", "/v1/operator/scheduler/configuration", config)
        job = {"Job": job_of("web", shell_task("true"), Type="batch", ParameterizedJob={})}
        scale = {"Count": 2, "Target": {"Group": "g"}}
        for path, body in (("/v1/jobs", job), ("/v1/job/web/scale", scale), ("/v1/job/web/dispatch", {})):
            await api.ok("PUT", path, body)
            status, text = await api.raw("PUT", path, body, writer)
            assert status == 403 and "the scheduler configuration rejects" in text


async def test_a_revert_needs_the_privileges_of_the_old_version(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        volumes = {"Volumes": {"v": {"Type": "host", "Source": "data"}}}
        for group in (volumes, {}):
            await api.ok("PUT", "/v1/jobs", {"Job": job_of("web", shell_task("true"), group=group)})
        revert = {"JobID": "web", "JobVersion": 0}
        assert (await api.raw("PUT", "/v1/job/web/revert", revert, await api.secret("w", WRITER)))[0] == 403
        mounter = await api.secret("m", f'{WRITER}\nhost_volume "data" {{ policy = "write" }}')
        await api.ok("PUT", "/v1/job/web/revert", revert, mounter)


async def test_responses_that_nomad_clients_depend_on(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        for name in ("policies", "roles", "auth-methods", "binding-rules"):
            async with api.session.get(f"/v1/acl/{name}", headers={"X-Nomad-Token": api.root}) as response:
                assert int(response.headers["X-Nomad-Index"]) >= 1
        job = job_of("web", shell_task("true"), Meta={"team": "shop"}, meta={"index": "1"})
        await api.ok("PUT", "/v1/jobs", {"Job": job})
        assert (await api.ok("GET", "/v1/job/web"))["Meta"] == {"team": "shop", "index": "1"}
        assert await api.raw("GET", "/v1/node/pool/a%2Fb") == (404, "node pool not found: see `orch node pool list`")
        assert "not found" in (await api.raw("DELETE", "/v1/node/pool/a%2Fb"))[1]
        assert await api.raw("GET", "/v1/job/a%0Ab") == (404, "job not found")
        config = {"JWKSURL": "http://127.0.0.1:1", "BoundAudiences": ["orch"]}
        method = {"Name": "m", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h", "Config": config}
        created = await api.ok("PUT", "/v1/acl/auth-method", method)
        assert created["TokenNameFormat"] == "${auth_method_type}-${auth_method_name}"
        for path in ("/v1/sentinel/policies", "/v1/operator/license", "/v1/operator/utilization"):
            status, text = await api.raw("POST", path)
            assert status == 501 and text.startswith("orch does not support")
