"""Six nodes with different configuration files, where jobs land on them, and what their settings do to tasks."""

from __future__ import annotations

import shutil
from typing import Final, NamedTuple

from tests.scenarios.documented import Case
from tests.scenarios.documented_tasks import namespace_is, template
from tests.support.scenarios import FOREVER, block, task

NODES: Final = {
    "a": """datacenter = "east1"
        client {
          node_class = "small"
          meta { rack = "r1" size = "9" tags = "x,y" v = "1.2.3" }
          host_volume "data" { path = "@DIR@/a.d" }
          host_network "own" { cidr = "127.0.0.0/8" reserved_ports = "19872" }
        }""",
    "b": """datacenter = "east2"
        client {
          node_class = "small"
          meta { rack = "r1" size = "10" tags = "y,z" v = "1.3.0-beta" }
          host_volume "data" { path = "@DIR@/b.d" read_only = true }
          options { "driver.denylist" = "exec" }
        }""",
    "c": """datacenter = "west"
        client {
          node_class       = "large"
          memory_total_mb  = 50000
          max_kill_timeout = "1s"
          min_dynamic_port = 19880
          max_dynamic_port = 19883
          meta { rack = "r2" v = "2.0.0" }
          reserved { cpu = 500 memory = 10000 disk = 100 reserved_ports = "19873,19880-19882" }
          options { "user.denylist" = "daemon" "user.checked_drivers" = "raw_exec" }
        }
        plugin "exec" { config { allow_caps = ["chown"] } }""",
    "d": """client {
          node_pool           = "strict"
          disable_remote_exec = true
          options { "driver.allowlist" = "raw_exec,exec" }
          template { function_denylist = ["toUpper"] }
        }
        plugin "raw_exec" { config { enabled = true denied_host_uids = "1-2,4" denied_envvars = ["A_*"] } }
        plugin "exec" { config { denied_host_gids = "1" default_pid_mode = "host" default_ipc_mode = "host" } }""",
    "e": """client {
          node_pool         = "pinned"
          reservable_cores  = "0-1"
          network_interface = "{{ GetAllInterfaces | include \\"flags\\" \\"loopback\\" | limit 1 | attr \\"name\\" }}"
          reserved { cores = "0" }
        }""",
    "f": 'client { node_pool = "small" node_max_allocs = 2 }',
}


class Placement(NamedTuple):
    """`nodes` has a node's name for each allocation; `|` separates results that are equally right."""

    nodes: str
    group: str = ""
    count: int = 1  # type: ignore[assignment]
    job: str = ""
    type: str = "service"
    resources: str = ""


def on(node: str) -> str:
    return block("constraint", attribute="${node.unique.name}", value=node)


def feasible(nodes: str, group: str = "", job: str = "", resources: str = "") -> Placement:
    """A system job shows every node that fits."""
    return Placement(nodes, group, 1, job, "system", resources)


def where(nodes: str, key: str, operator: str, value: str = "", job: str = "") -> Placement:
    return feasible(nodes, block("constraint", attribute=f"${{{key}}}", operator=operator, value=value), job)


def prefer(nodes: str, *rules: tuple[str, str, str, int]) -> Placement:
    blocks = (block("affinity", attribute=f"${{{a}}}", operator=o, value=v, weight=w) for a, o, v, w in rules)
    return Placement(nodes, "".join(blocks))


def port(**attributes: object) -> str:
    return block("network", block('port "p"', **attributes))


def _other_task(name: str, more: str) -> str:
    return task(name, FOREVER, more)


_RACKS: Final = 'distinct_property = "${meta.rack}"'
_TARGETS: Final = block('target "r1"', percent=25) + block('target "r2"', percent=75)
_ROWS: Final = {
    "block constraint": {
        "integers_compare_as_numbers": where("b", "meta.size", ">", "9"),
        "other_values_compare_as_text": where("ab", "meta.rack", "<", "r10"),
        "unequal_includes_unset": where("bc", "meta.size", "!=", "9"),
        "is_set": where("ab", "meta.size", "is_set"),
        "is_not_set": where("c", "meta.size", "is_not_set"),
        "regexp_filters": where("ab", "node.datacenter", "regexp", "^east[0-9]$"),
        "set_contains": where("a", "meta.tags", "set_contains", "y,x"),
        "set_contains_any": where("ab", "meta.tags", "set_contains_any", "x,z"),
        "version_skips_prereleases": where("ac", "meta.v", "version", ">= 1.0"),
        "version_is_pessimistic": where("a", "meta.v", "version", "~> 1.2"),
        "semver_takes_prereleases": where("ab", "meta.v", "semver", ">= 1.0.0, < 2.0.0"),
        "two_attributes": where("abc", "meta.rack", "=", "${meta.rack}"),
        "order_includes_the_bound": where("a", "meta.size", "<=", "9"),
        "interpolated_node_pool": where("abc", "node.pool", "=", "default"),
        "distinct_hosts": Placement("abc", block("constraint", distinct_hosts=True), 4),
        "distinct_property": Placement("ac|bc", block("constraint", _RACKS), 3),
        "two_for_each_property": Placement("aacc|abcc|bbcc", block("constraint", _RACKS, value="2"), 5),
    },
    "block task": {
        "constraints_of_tasks_combine": Placement("", _other_task("x", on("a")) + _other_task("y", on("b"))),
        "affinity_of_a_task": Placement("c", _other_task("x", block("affinity", attribute="${meta.rack}", value="r2"))),
    },
    "block ephemeral_disk": {"size_counts": feasible("", block("ephemeral_disk", size=10**9))},
    "block resources": {
        "secrets_count_as_memory": feasible("ab", resources="memory = 39000\nsecrets = 2000"),
        "missing_device": feasible("", resources='device "none/fpga" {}'),
    },
    "block affinity": {
        "attracts": prefer("c", ("meta.rack", "=", "r2", 100)),
        "repels": prefer("c", ("meta.rack", "=", "r1", -100)),
        "by_regexp": prefer("c", ("node.datacenter", "regexp", "^we", 50)),
        "by_any_element": prefer("b", ("meta.tags", "set_contains_any", "q,z", 50)),
        "without_a_match": prefer("a|b|c", ("meta.rack", "=", "none", 100)),
        "heavier_wins": prefer("b", ("meta.tags", "set_contains_all", "y,z", 100), ("meta.v", "version", ">= 2", 10)),
    },
    "block spread": {
        "by_default_over_nodes": Placement("ab|ac|bc", count=2),
        "evenly": Placement("aacc|abcc|bbcc", block("spread", attribute="${meta.rack}", weight=100), 4),
        "without_the_attribute": Placement("a|b|c", block("spread", attribute="${meta.none}", weight=100)),
        "of_the_job": Placement(
            "accc|bccc", count=4, job=block("spread", _TARGETS, attribute="${meta.rack}", weight=100)
        ),
        "by_percentage": Placement("accc|bccc", block("spread", _TARGETS, attribute="${meta.rack}", weight=100), 4),
    },
    "block job": {
        "datacenter_pattern": feasible("ab", job='datacenters = ["east*"]'),
        "default_pool": feasible("abc"),
        "named_pool": feasible("d", job='node_pool = "strict"'),
        "all_pools": feasible("abcdef", job='node_pool = "all"'),
    },
    "block volume": {
        "writable": feasible("a", block('volume "v"', type="host", source="data")),
        "read_only": feasible("ab", block('volume "v"', type="host", source="data", read_only=True)),
    },
    "plugin java": {
        "version_attribute": where("abc" if shutil.which("java") else "", "attr.driver.java.version", "is_set"),
    },
    "configuration client": {
        "node_class": where("c", "node.class", "=", "large"),
        "reserved_memory": feasible("", on("c"), resources="memory = 45000"),
        "reserved_port": Placement("", on("c") + port(static=19873)),
        "host_network": feasible("a", port(host_network="own")),
        "reserved_port_of_a_network": Placement("", port(host_network="own", static=19872)),
        "driver_denylist": where("ac", "attr.driver.exec", "is_set"),
        "driver_allowlist": where("", "attr.driver.java", "is_set", job='node_pool = "strict"'),
    },
}
PLACEMENTS: Final = {(page, name): row for page, rows in _ROWS.items() for name, row in rows.items()}

_DAEMON: Final = 'user = "daemon"'
"""A user with the user and group ID 1."""
_SETTINGS: Final = {
    "configuration client": {
        "dynamic_ports": ("c", "raw_exec", Case("echo $NOMAD_PORT_p", "19883", group=port())),
        "interface_from_a_template": ("e", "raw_exec", Case("echo $NOMAD_IP_p", "127.0.0.1", group=port())),
        "denied_user": ("c", "raw_exec", Case("true", "FAILED", task=_DAEMON)),
        "unchecked_driver": ("c", "exec", Case("id -u", "1", task=_DAEMON)),
        "denied_function": ("d", "raw_exec", Case("true", "FAILED", task=template("a", '{{"a" | toUpper}}'))),
        "other_function": ("d", "raw_exec", Case("cat a", "a", task=template("a", '{{"A" | toLower}}'))),
    },
    "plugin exec": {
        "allowed_capability": ("c", "exec", Case("echo ran", "ran", 'cap_add = ["chown"]')),
        "other_capability": ("c", "exec", Case("true", "FAILED", 'cap_add = ["kill"]')),
        "denied_group": ("d", "exec", Case("true", "FAILED", task=_DAEMON)),
        "default_pid_mode": ("d", "exec", Case("test $$ != 1 && echo host", "host")),
        "default_ipc_mode": ("d", "exec", Case(namespace_is("ipc"), "host")),
        "own_ipc_mode": ("d", "exec", Case(namespace_is("ipc"), "own", 'ipc_mode = "private"')),
        "own_pid_mode": ("d", "exec", Case("echo $$", "1", 'pid_mode = "private"')),
    },
    "plugin raw_exec": {
        "denied_user_id": ("d", "raw_exec", Case("true", "FAILED", task=_DAEMON)),
        "other_user_id": ("d", "raw_exec", Case("id -un", "nobody", task='user = "nobody"')),
    },
    "configuration plugin": {
        "denied_variables": ("d", "raw_exec", Case("echo a$A_1 $B", "a 2", task=block("env", A_1="1", B="2"))),
    },
}
SETTINGS: Final = {(page, name): row for page, rows in _SETTINGS.items() for name, row in rows.items()}
"""The node and the driver of a task that a setting affects."""
