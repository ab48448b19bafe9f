"""Server options: the leader behaves as their descriptions say."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

import pytest

from orch.core.operations import Settings
from orch.model.errors import UserError
from orch.model.options.server import GC_INTERVAL, JOB_LIMITS
from orch.model.values import HOUR, MINUTE, SECOND
from orch.server.options import (
    check_server_options,
    heartbeat_policy,
    rejection_policy,
    thresholds,
)


def policies(options: dict[str, str]) -> dict[str, Any]:
    """Return every leader setting that the options control, by field."""
    jobs = Settings.of(options).jobs
    return {
        "gc_interval": GC_INTERVAL.of(options),
        **asdict(thresholds(options)),
        **asdict(heartbeat_policy(options)),
        **asdict(rejection_policy(options)),
        **{option.name: getattr(jobs, option.name) for option in JOB_LIMITS},
    }


@pytest.mark.parametrize(
    ("name", "value", "changed"),
    [
        ("job_gc_interval", "30s", {"gc_interval": 30 * SECOND}),
        ("job_gc_threshold", "72h", {"jobs": 72 * HOUR}),
        ("eval_gc_threshold", "10m", {"evals": 10 * MINUTE}),
        ("batch_eval_gc_threshold", "2h", {"batch_evals": 2 * HOUR}),
        ("deployment_gc_threshold", "2h", {"deployments": 2 * HOUR}),
        ("node_gc_threshold", "2h", {"nodes": 2 * HOUR}),
        ("acl_token_gc_threshold", "2h", {"tokens": 2 * HOUR}),
        ("min_heartbeat_ttl", "1m", {"min_ttl": MINUTE, "max_ttl": None}),
        ("max_heartbeats_per_second", "2000", {"per_second": 2000, "max_ttl": None}),
        ("heartbeat_grace", "1m", {"grace": MINUTE, "max_ttl": None}),
        ("failover_heartbeat_ttl", "1m", {"failover_ttl": MINUTE}),
        ("plan_rejection_tracker.enabled", "1", {"is_on": True}),
        ("plan_rejection_tracker.node_threshold", "7", {"threshold": 7}),
        ("plan_rejection_tracker.node_window", "1m", {"window": MINUTE}),
        ("job_max_priority", "32766", {"job_max_priority": 32766}),
        ("job_default_priority", "10", {"job_default_priority": 10}),
        ("job_max_count", "9", {"job_max_count": 9}),
    ],
)
def test_each_option_changes_only_its_own_setting(name: str, value: str, changed: dict[str, Any]) -> None:
    check_server_options({name: value})
    before, after = policies({}), policies({name: value})
    assert {field: after[field] for field in after if after[field] != before[field]} == changed


def test_all_invalid_options_are_reported_together() -> None:
    with pytest.raises(UserError) as rejected:
        check_server_options(
            {"job_gc_treshold": "4h", "heartbeat_grace": "10", "job_max_count": "0", "raft_multiplier": "1"}
        )
    assert str(rejected.value).splitlines() == [
        'unknown server option "job_gc_treshold"; did you mean "job_gc_threshold"?',
        'the server option heartbeat_grace must be a duration such as 90s, 10m or 24h, not "10"',
        'the server option job_max_count must be a whole number from 1 to 1000000000, not "0"',
    ]


@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        ({"tls.http": "1"}, "tls.cert_file is missing"),
        ({"tls.http": "1", "tls.cert_file": "/c", "tls.key_file": "/k", "tls.verify_https_client": "1"}, "tls.ca_file"),
        ({"tls.http": "0", "tls.cert_file": "/c"}, "tls.cert_file change nothing without the server option tls.http=1"),
        ({"tls.http": "1", "tls.cert_file": "c", "tls.key_file": "/k"}, 'must be an absolute path.*, not "c"'),
    ],
)
def test_an_incomplete_tls_configuration_is_rejected(options: dict[str, str], complaint: str) -> None:
    check_server_options({"tls.http": "1", "tls.cert_file": "/c", "tls.key_file": "/k"})
    check_server_options({"tls.http": "0"})
    with pytest.raises(UserError, match=complaint):
        check_server_options(options)


@pytest.mark.parametrize("name", ["ingress.cert_file", "ingress.key_file"])
def test_an_ingress_needs_a_certificate_together_with_its_key(name):
    with pytest.raises(UserError, match="set both"):
        check_server_options({name: "/etc/orch/ingress.pem"})
