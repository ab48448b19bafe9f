"""Which groups get a namespace's default network."""

from orch.model.jobs.options import JobOptions
from orch.model.spec.intake.networks import leaves_network_open, with_own_networks
from tests.support.cases import cases
from tests.support.node import job

RUN = {"Run": {"Script": {}}}


@cases(
    "block, config, modes",
    a_run=(RUN, {}, ["bridge"]),
    a_run_in_the_hosts_network=(RUN, {"network_mode": "host"}, []),
    a_gang=({**RUN, "Gang": True}, {}, []),
    a_job_file=({}, {}, []),
)
def test_only_a_single_runs_container_leaves_the_daemons_open_bridge(block, config, modes):
    given = job({"Driver": "docker", "Config": {"image": "x", **config}}, type="batch")
    given = given.changed(orch=JobOptions.model_validate(block))
    assert leaves_network_open(given, given.task_groups[0]) == bool(modes)
    (group,) = with_own_networks(given).task_groups
    assert [network.mode for network in group.networks] == modes
