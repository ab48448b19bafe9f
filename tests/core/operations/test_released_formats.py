"""What release 0.2.0 stored of operations, or sends from another region, is read unchanged, and is still written."""

from __future__ import annotations

from typing import Any

import pytest

from orch.core.operations.base import from_arguments, operation_type
from orch.core.operations.jobs import RegisterJob
from orch.core.operations.multiregion.documents import CHECK, request_of
from orch.core.operations.stored import Stored
from orch.core.operations.volumes import RegisteredVolume
from orch.model.encoding.codec import pack, to_json, unpack
from orch.model.jobs.history import JobSubmission
from orch.model.regions.multiregion import Report
from orch.model.tenants.security import ACLAuthMethod, ACLBindingRule, ACLRole, ACLToken, OneTimeToken, RootKey
from orch.model.volumes.volume import HostVolume

TOKEN = ACLToken(accessor_id="a", secret_id="s")
VOLUME = HostVolume(id="v", name="data", parameters={"mode": "0700"})
RECORDS = [
    *((name, "Token", TOKEN) for name in ("acl.bootstrap", "acl.token.upsert", "acl.onetime.exchange", "acl.login")),
    ("acl.onetime.make", "OneTimeToken", OneTimeToken(one_time_secret_id="o", accessor_id="a")),
    ("acl.role.upsert", "Role", ACLRole(id="r", name="role")),
    ("acl.method.upsert", "Method", ACLAuthMethod(name="m")),
    ("acl.rule.upsert", "Rule", ACLBindingRule(id="b")),
    ("keyring.rotate", "Key", RootKey(key_id="k")),
]


@pytest.mark.parametrize(
    ("name", "recorded", "response"),
    [
        *((name, {"Index": 7, key: pack(record)}, Stored(7, record)) for name, key, record in RECORDS),
        ("volume.register", {"Volume": to_json(VOLUME), "Index": 7}, RegisteredVolume(7, VOLUME)),
        ("volume.register", {"Index": 7}, RegisteredVolume(7)),
        ("autopilot.configure", True, True),
        (CHECK, pack(Report(state="denied")), Report(state="denied")),
    ],
)
def test_an_idempotency_record_keeps_its_format(name: str, recorded: Any, response: Any) -> None:
    kind = operation_type(name)
    assert kind.unpack_response(pack(recorded)) == response
    assert unpack(kind.pack_response(response), Any) == recorded


def test_a_registration_that_spans_regions_keeps_its_format() -> None:
    job = {"ID": "web", "Multiregion": None}
    options = {"EnforceIndex": True, "JobModifyIndex": 4, "PreserveCounts": True, "PreserveResources": True}
    caller = {"Submitter": "a", "IsManager": True, "IdempotencyToken": "once"}
    released = {"Job": job, "JobID": "web", "Namespace": "prod", "EvalPriority": 9, **options, **caller}
    source = {"Source": "job {}", "Format": "", "VariableFlags": None, "Variables": ""}
    request = request_of(pack({**released, "Submission": source}))
    assert (request.job, request.submission) == (job, JobSubmission(source="job {}"))
    assert unpack(pack(request), Any) == {**released, "Submission": {"Source": "job {}"}}


def test_plain_arguments_grant_no_privilege_by_default() -> None:
    assert not from_arguments(RegisterJob, {"Job": {}, "Submission": None}).is_manager
