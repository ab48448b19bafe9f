"""The recorded steps whose response is a validation message. No client matches on these, so orch has its own words."""

from __future__ import annotations

from typing import Final

from tests.vectors.api.playing import Differs

OWN_WORDS: Final = "validation messages are in orch's own words"
_ERRORS: Final = {
    "acl_auth_methods": (9, 10, 11, 26, 27, 28),
    "acl_policies": (10, 12, 14),
    "acl_rights_node_write": (29,),
    "acl_rights_plugin_and_host_volumes": (48,),
    "acl_tokens": (8, 10, 11, 15, 22, 23, 25),
    "deploy_manual_pause": (4,),
    "evaluations": (25,),
    "jobs_dispatch": (4, 8, 22, 24),
    "jobs_plan": (4,),
    "jobs_read_missing": (30,),
    "jobs_register": (11,),
    "jobs_register_errors": (*range(7, 13), *range(14, 25), *range(26, 53), *range(54, 61)),
    "jobs_scale": (8, 9, 10, 11, 12, 14),
    "namespaces": (8, 9, 10, 18, 24),
    "variables": (17, 19, 21),
    "volumes": (8, 9, 13),
}
_WARNINGS: Final = {
    "jobs_plan": (20, 25),
    "jobs_register": (33,),
    "jobs_register_errors": (53,),
    "discovery_prometheus_traefik": (0,),
    "python-nomad_batch_children": (8,),
}
REWORDED: Final = (
    *(Differs(name, "$.text", OWN_WORDS, step) for name, steps in _ERRORS.items() for step in steps),
    *(Differs(name, "$.body.Warnings", OWN_WORDS, step) for name, steps in _WARNINGS.items() for step in steps),
    Differs("python-nomad_cluster", "$.body.*Error*", OWN_WORDS, step=21),
)
