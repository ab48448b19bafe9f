"""Where a new cluster's servers go, and what `orch up` says about Ray's hosts."""

from types import SimpleNamespace

import pytest

from orch.actors.hosts.dedicated import LABEL
from orch.actors.hosts.survey import Report, withheld_capacity
from orch.actors.supervisor import Host
from orch.cluster.placement import founding_plan, is_spot
from orch.cluster.ray_checks import check_ray, check_server_hosts, check_withheld
from orch.config.files.labels import from_labels
from orch.config.files.layers import Setting

GROUP = ("ray.io/node-group", "group")
SPOT = Host("node:1", "1", labels=(GROUP, ("ray.io/market-type", "spot")))
WORKER = Host("node:2", "2", labels=(GROUP,))
PLAIN = Host("node:3", "3")
HEAD = Host("node:4", "4", labels=(GROUP,))
REPORTS = {SPOT: Report(), WORKER: Report(), PLAIN: Report(), HEAD: Report(ray={"head": "1"})}


def test_servers_go_to_the_head_and_to_lasting_hosts_first():
    found = SimpleNamespace(reports=REPORTS, places=(), actors=())
    plan = founding_plan(found, {"servers": Setting(value="3", source="")}, is_new=True, names_data_dir=True)
    assert plan.hosts == (HEAD.resource, PLAIN.resource, WORKER.resource)


def test_a_server_on_a_passing_host_gets_a_warning_with_the_loss():
    def warning(*hosts):
        return "".join(check.text for check in check_server_hosts({host: REPORTS[host] for host in hosts}))

    assert warning(HEAD) == warning(PLAIN) == ""
    assert "(1): if those hosts go, all jobs" in warning(SPOT)
    assert "loses its quorum" in warning(HEAD, SPOT, WORKER)
    assert "tolerates fewer failures" in warning(HEAD, PLAIN, WORKER)


def test_capacity_that_was_kept_from_ray_is_named_until_the_operator_decides():
    ray = {"withheld": "--num-cpus=0"}
    (check,) = check_withheld({HEAD: Report(ray=ray), PLAIN: Report()})
    assert "--num-cpus=0 on 4," in check.text and "orch/client=false" in check.fix
    for choice in ("true", "false"):
        assert not list(check_withheld({HEAD: Report(ray=ray, layer=from_labels({"orch/client": choice}))}))


def test_a_worker_that_was_chosen_for_a_server_counts_as_lasting_unless_it_is_a_spot_instance():
    chosen = Report(layer=from_labels({"orch/server": "true"}))
    assert not list(check_server_hosts({WORKER: chosen}))
    assert list(check_server_hosts({SPOT: chosen}))
    found = SimpleNamespace(reports={**REPORTS, SPOT: chosen}, places=(), actors=())
    assert founding_plan(found, {}, is_new=True, names_data_dir=True).hosts == (SPOT.resource,)


def test_one_of_two_servers_is_no_quorum():
    (check,) = check_server_hosts({HEAD: REPORTS[HEAD], WORKER: Report()})
    assert "loses its quorum" in check.text


@pytest.mark.parametrize(("market", "expected"), [("spot", True), ("PREEMPTIBLE", True), ("on-demand", False)])
def test_spot_instances_are_known_by_rays_label(market, expected):
    assert is_spot(Host("node:1", "1", labels=(("ray.io/market-type", market),))) == expected


@pytest.mark.parametrize(
    ("resources", "has_gpus", "has_mask", "withheld"),
    [
        ({"CPU": 2}, False, False, None),
        ({"CPU": 2, "GPU": 1}, True, False, None),
        ({}, False, False, "--num-cpus=0"),
        ({"CPU": 2}, True, True, "--num-gpus=0 and a CPU affinity mask"),
    ],
)
def test_what_a_host_withholds_from_ray(resources, has_gpus, has_mask, withheld):
    assert withheld_capacity(resources, has_gpus=lambda: has_gpus, has_affinity_mask=has_mask) == withheld


def test_no_capacity_is_withheld_on_a_dedicated_host_or_a_host_without_a_node():
    ray = {"withheld": "--num-cpus=0"}
    dedicated = Host("node:5", "5", labels=((LABEL, "true"),))
    disabled = Report(ray=ray, layer=from_labels({"orch/enabled": "false"}))
    assert not list(check_withheld({dedicated: Report(ray=ray), PLAIN: disabled}))


def test_each_kind_of_withheld_capacity_names_its_own_hosts():
    reports = {HEAD: Report(ray={"withheld": "--num-cpus=0"}), PLAIN: Report(ray={"withheld": "--num-gpus=0"})}
    named = [check.text.split()[4:7] for check in check_withheld(reports)]
    assert named == [["--num-cpus=0", "on", "4,"], ["--num-gpus=0", "on", "3,"]]


@pytest.mark.parametrize(
    ("labels", "is_named"), [({}, True), ({"orch/server": "false"}, False), ({"orch/enabled": "false"}, False)]
)
def test_only_a_pod_that_may_run_a_server_needs_a_lasting_name(labels, is_named):
    pod = Report(ray={"auth": "token", "kuberay": "1"}, layer=from_labels(labels))
    assert any("KubeRay pods" in check.text for check in check_ray({PLAIN: pod})) == is_named
