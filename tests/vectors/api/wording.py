"""The recorded steps whose response has a message in orch's own words. The status and the positions are compared.

`tests/server/api/test_matched_errors.py` has the phrases that stay.
"""

from __future__ import annotations

from typing import Final

from tests.vectors.api.playing import Differs

OWN_WORDS: Final = "messages are in orch's own words"
_ERRORS: Final = {
    "acl_auth_methods": (*range(5, 12), 14, 16, 18, 21, *range(25, 30), 33, 40, 42, 43, 44, 46, 48, 51),
    "acl_bootstrap": (9, 10),
    "acl_policies": (4, 9, 10, 11, 12, 14, 17, 19, 20, 23),
    "acl_rights_agent_and_operator_write": (15, 16, 24),
    "acl_rights_anonymous": (13, 14, 22),
    "acl_rights_glob_with_a_deny": (15, 16, 24),
    "acl_rights_namespace_deny": (15, 16, 24),
    "acl_rights_namespace_read": (15, 16, 22, 24),
    "acl_rights_namespace_scale": (15, 16, 22, 24),
    "acl_rights_node_read": (15, 16, 24, 26),
    "acl_rights_node_write": (15, 16, 24, 26, 27, 29),
    "acl_rights_plugin_and_host_volumes": (15, 16, 24, 48),
    "acl_rights_submit_job_only": (15, 16, 24, 41),
    "acl_tokens": (6, 7, 8, 10, 11, 13, 14, 15, 16, 22, 23, 25, 34, 35, 36, 40, 41, 48),
    "agent": (11, 13, 16, 17, 18, 20, 22, 23, 24, 26, 27, 30, 33),
    "alloc_exec": (14,),
    "allocs": (5, 8, 9, 13, 14, 16, 20, 25, 26, 32, 36, 43, 44),
    "blocking_queries": (28, 29, 30, 31, 37),
    "cli_vars_operator": (11,),
    "client_fs": (10, 11, 13, 14, 22, 23, 25, 28, 29, 30, 35, 37, 38, 49, 50, 53),
    "client_logs": (*range(12, 20),),
    "deploy_canary_promote": (6, 7, 11),
    "deploy_manual_pause": (4, 5, 17, 18, *range(20, 31), 32, 33, 35),
    "enterprise_answers": (14, 15),
    "evaluations": (11, 16, 17, 22, 24, 25, 27, 28, 29, 31, 33),
    "event_stream": (13, 15, 16),
    "http_errors": (8, *range(10, 15), *range(17, 24), *range(28, 35), 36, 37, 38, 39, 41),
    "jobs_dispatch": (*range(3, 9), 18, 22, 24, 26, 28, 29),
    "jobs_list": (28, 47, 50, 51, 52, 53, 55, 57, 61, 62, 65, 66),
    "jobs_parse_errors": (*range(0, 15), 16, 18, 19, 21, 22),
    "jobs_plan": (*range(0, 5),),
    "jobs_read_missing": (1, 2, 3, 10, 12, *range(14, 27), 29, 30, 31, 32, 38, 48),
    "jobs_register": (10, 11),
    "jobs_register_errors": (0, *range(2, 13), *range(14, 25), *range(26, 53), *range(54, 61)),
    "jobs_scale": (*range(7, 13), 14),
    "jobs_versions": (10, 11, 13, 20, 21, 22, 24, 26, 27, 30, 31, 32, 36),
    "metrics": (6,),
    "namespaces": (*range(5, 11), 12, 18, 24, 25, 26),
    "nodes": (4, 10, 12, 14, 15, 21, 22, 23, 24, 31, 32, 38, 39, 40, 41, 46, 47),
    "operator": (*range(2, 11), 15, 16, 17, 20, 27, 28, 31, 38, 39, 40, 42, 43, 45, 47, 49, 51),
    "python-nomad_acl": (20,),
    "python-nomad_alloc_client": (3,),
    "python-nomad_batch_children": (1,),
    "python-nomad_cluster": (13, 19, 30, 33),
    "python-nomad_job_life": (18, 19),
    "python-nomad_nodes": (11, 12, 19, 20),
    "search": (9, 16, 20, *range(32, 37), 38, 41, 42, 43, 45, 46, 47, 48),
    "services": (9, 11, 16, 19, 20),
    "variables": (8, 12, 13, 14, 16, 17, 19, 20, 21, 23, 24, 29, 33, 34),
    "volumes": (5, 8, 9, *range(11, 18), 23, 26, 27, 34, 36, 37, 38, *range(40, 54), 56),
}  # fmt: skip
_TASK_EVENTS: Final = {
    "artifacts": (14, 25, 44, 47),
    "command_missing": (2,),
    "config_unknown_reference": (2,),
    "template_broken": (2,),
    "template_change_script": (9,),
    "user_unknown": (2,),
}
_WARNINGS: Final = {
    "jobs_plan": (20, 25),
    "jobs_register": (33,),
    "discovery_prometheus_traefik": (0,),
    "python-nomad_batch_children": (8,),
}
REWORDED: Final = (
    *(Differs(name, "$.text", OWN_WORDS, step) for name, steps in _ERRORS.items() for step in steps),
    *(Differs(name, "$.body.Warnings", OWN_WORDS, step) for name, steps in _WARNINGS.items() for step in steps),
    *(
        Differs(f"client_behaviour/{name}", f"$.body*Events*.{field}", OWN_WORDS, step)
        for name, steps in _TASK_EVENTS.items()
        for step in steps
        for field in ("DisplayMessage", "*Error", "Details.*_error")
    ),
    *(Differs("alloc_exec", "$.body.close.text", OWN_WORDS, step) for step in (*range(7, 13), 17, 18)),
    Differs("python-nomad_alloc_client", "$.body.not_frames", OWN_WORDS, step=15),
    Differs("python-nomad_cluster", "$.body.*Error*", OWN_WORDS, step=21),
)
