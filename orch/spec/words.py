"""The job fields that are enums, and their allowed values."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

COMPARISONS: Final = ("=", "==", "is", "!=", "not", "<", "<=", ">", ">=")
PATTERNS: Final = ("regexp", "version", "semver")
SETS: Final = ("set_contains", "set_contains_all", "set_contains_any")
PRESENCE: Final = ("is_set", "is_not_set")
DISTINCT: Final = ("distinct_hosts", "distinct_property")
_ON_UPDATE: Final = ("require_healthy", "ignore_warnings", "ignore")

WORDS: Final[Mapping[str, tuple[str, ...]]] = {
    "Job.Type": ("service", "batch", "system", "sysbatch"),
    "Constraint.Operand": (*COMPARISONS, *PATTERNS, *SETS, *PRESENCE, *DISTINCT),
    "Affinity.Operand": (*COMPARISONS, *PATTERNS, *SETS),
    "UpdateStrategy.HealthCheck": ("checks", "task_states", "manual"),
    "ParameterizedJobConfig.Payload": ("optional", "required", "forbidden"),
    "ReschedulePolicy.DelayFunction": ("constant", "exponential", "fibonacci"),
    "MigrateStrategy.HealthCheck": ("checks", "task_states"),
    "VolumeRequest.Type": ("host", "csi"),
    "RestartPolicy.Mode": ("fail", "delay"),
    "DisconnectStrategy.Reconcile": ("best_score", "longest_running", "keep_original", "keep_replacement"),
    "Lifecycle.Hook": ("prestart", "poststart", "poststop"),
    "Artifact.GetterMode": ("any", "file", "dir"),
    "VaultConfig.ChangeMode": ("noop", "restart", "signal"),
    "Template.ChangeMode": ("noop", "restart", "signal", "script"),
    "VolumeMount.PropagationMode": ("private", "host-to-task", "bidirectional"),
    "CSIPluginConfig.Type": ("node", "controller", "monolith"),
    "Identity.ChangeMode": ("noop", "restart", "signal"),
    "NUMA.Affinity": ("none", "prefer", "require"),
    "Service.AddressMode": ("auto", "host", "driver", "alloc", "alloc_ipv6"),
    "Service.Kind": ("api-gateway", "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway"),
    "Service.OnUpdate": _ON_UPDATE,
    "Service.Provider": ("consul", "nomad"),
    "ServiceCheck.Type": ("http", "tcp", "grpc", "script"),
    "ServiceCheck.AddressMode": ("host", "driver", "alloc", "alloc_ipv6"),
    "ServiceCheck.InitialStatus": ("passing", "warning", "critical"),
    "ServiceCheck.OnUpdate": _ON_UPDATE,
}
"""Allowed values, by block type and JSON name. An optional field may also be empty."""

USUAL: Final[Mapping[str, tuple[str, ...]]] = {
    "Task.Driver": ("docker", "podman", "exec", "exec2", "raw_exec", "java", "python", "qemu"),
    "NetworkResource.Mode": ("host", "bridge", "none"),
}
"""Common values of the fields that accept any value, because plugins can add more."""
