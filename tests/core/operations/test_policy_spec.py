"""Reading policies, and the new job fields in files, builders and diffs."""

from __future__ import annotations

from contextlib import suppress
from random import Random

import orch
from orch.core.operations.policy_spec import BadSetting, read_policy, read_pools
from orch.model.encoding.codec import to_json
from orch.model.spec.diffs.diff import job_diff
from orch.model.tenants.security import NamespacePolicy


def test_any_data_is_read_or_rejected() -> None:
    rng = Random(0)
    keys = (*NamespacePolicy.__struct_fields__, "below", "after", "allowed", "denied", "default", "", "x")
    atoms = (
        None,
        True,
        0,
        5,
        -1,
        10**9,
        10**30,
        1.5,
        float("nan"),
        float("inf"),
        "",
        "1h",
        "1GiB",
        "²",
        "\ud800",
        "9" * 5000,
    )

    def data(depth: int) -> object:
        kind = rng.randrange(4 if depth else 1)
        if kind < 2:
            return rng.choice(atoms)
        return [data(depth - 1)] if kind == 2 else {rng.choice(keys): data(depth - 1) for _ in range(rng.randrange(3))}

    for _ in range(5000):
        sample = {rng.choice(keys): data(2)}
        with suppress(BadSetting):
            read_pools(sample)
        with suppress(BadSetting):
            policy = read_policy(sample)
            assert read_policy(to_json(policy)) == policy


def test_builders_and_diffs_have_the_rules() -> None:
    def built(code: int, minutes: int) -> orch.Job:
        task = orch.Task("t", orch.docker("torch"), gpus=1, idle_gpu={"below": code, "after": f"{minutes}m"})
        codes = {"fail_on_exit_codes": [code], "requeue_on_exit_codes": [75, code + 1]}
        return orch.Job("j", task, type="batch", min_run_duration=f"{minutes}m", **codes)

    old, new = built(2, 10), built(3, 20)
    assert "requeue_on_exit_codes" in old.to_hcl() and "idle_gpu {" in old.to_hcl()
    shown = str(job_diff(old.checked(), new.checked()))
    assert all(name in shown for name in ("MinRunDuration", "FailOnExitCodes", "75,4", "IdleGPU", "Below"))
