"""The effect of each flag of the commands, on two nodes with ACLs."""

from __future__ import annotations

from functools import partial
from typing import Final

from tests.scenarios.documented import MARKS, add_commands
from tests.scenarios.documented_effects import add_effects
from tests.scenarios.documented_families import DETACHED, FORMATS, LISTS, OWN_FORMATS, OWN_LISTS, VERBOSE, WEB_UI
from tests.scenarios.documented_options import DISRUPTIVE_OPTIONS, OPTIONS
from tests.scenarios.documented_own_flags import IGNORED, OWN_OPTIONS, SUBMISSIONS
from tests.support.configured_cluster import configured_cluster
from tests.support.scenarios import Scenarios, block

pytestmark = MARKS
NODES: Final = {
    "a": 'datacenter = "east"\nclient {\nmeta { rack = "r1" }\nhost_volume "data" { path = "@DIR@/a.d" }\n}',
    "b": 'datacenter = "west"\nclient {\nmeta { rack = "r2" }\nnode_class = "large"\n}',
}
scenarios = Scenarios(
    cluster=partial(configured_cluster, nodes=NODES, server=block("acl", enabled=True)),
    concurrency=4,  # a row starts dozens of commands and rarely waits, so more rows at once only slow each other
)
test_scenario = scenarios.test

add_effects(scenarios, FORMATS | DETACHED | VERBOSE | LISTS | WEB_UI | OPTIONS)
add_effects(scenarios, OWN_FORMATS | OWN_LISTS | OWN_OPTIONS, is_own=True)
add_commands(scenarios, SUBMISSIONS | IGNORED, is_own=True)
add_effects(scenarios, DISRUPTIVE_OPTIONS, alone=True)
