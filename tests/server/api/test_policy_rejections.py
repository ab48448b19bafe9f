"""What a client is told when a namespace's policy rejects a job version, or an ACL object would guard too little."""

from __future__ import annotations

from pathlib import Path

from tests.support.secured import job_of, secured, shell_task


async def test_every_request_that_a_policy_rejects_has_status_400(tmp_path: Path) -> None:
    def job(job_id: str, priority: int = 70, **fields: object) -> dict[str, object]:
        return {"Job": job_of(job_id, shell_task("true"), Type="batch", Priority=priority, **fields)}

    async with secured(tmp_path) as api:
        for stored in (job("a"), job("a", 80), job("d", ParameterizedJob={}), job("p", Periodic={"Spec": "@yearly"})):
            await api.ok("PUT", "/v1/jobs", stored)
        await api.ok("PUT", "/v1/namespace/default", {"Name": "default", "Policy": {"MaxPriority": 60}})
        for path, body in (
            ("jobs", job("b")),
            ("jobs", job("b", Multiregion={"Regions": [{"Name": "global"}]})),
            ("jobs", job("b", Orch={"Regions": ["global"]})),
            ("job/b", job("b")),
            ("job/b/plan", job("b")),
            ("job/a/revert", {"JobID": "a", "JobVersion": 0}),
            ("job/a/scale", {"Count": 2, "Target": {"Group": "g"}}),
            ("job/d/dispatch", {}),
            ("job/p/periodic/force", {}),
        ):
            status, text = await api.raw("PUT", f"/v1/{path}", body)
            assert (status, "max_priority" in text) == (400, True), (path, body, text)
        assert (await api.raw("PUT", "/v1/jobs", job("b", 60, NodePool="absent")))[0] == 500  # as in Nomad


async def test_a_token_or_role_with_an_unknown_policy_is_rejected(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        token = await api.token("reader", 'namespace "default" { policy = "read" }')
        names, own_path = ["reader", "raeder"], f"acl/token/{token['AccessorID']}"
        for path, body in (
            ("acl/token", {"Type": "client", "Policies": names}),
            (own_path, {**token, "Policies": names}),
            ("acl/role", {"Name": "staff", "Policies": [{"Name": name} for name in names]}),
        ):
            status, text = await api.raw("PUT", f"/v1/{path}", body)
            assert (status, "raeder does not exist" in text, 'Did you mean "reader"?' in text) == (400, True, True)
        assert (await api.ok("GET", f"/v1/{own_path}"))["Policies"] == ["reader"]


async def test_a_jwt_method_without_an_audience_is_rejected(tmp_path: Path) -> None:
    async with secured(tmp_path) as api:
        method = {"Name": "ci", "Type": "JWT", "TokenLocality": "local", "MaxTokenTTL": "1h"}
        for audiences, expected in ((None, 400), ([], 400), ([""], 400), ("orch", 400), (["orch"], 200), ([], 400)):
            config = {"JWKSURL": "http://127.0.0.1:1", "BoundAudiences": audiences}
            status, text = await api.raw("PUT", "/v1/acl/auth-method", {**method, "Config": config})
            assert (status, "BoundAudiences" in text) == (expected, True), audiences
