"""The parts of `benchmarks.hosts` that need no cluster."""

import sys
from xml.etree import ElementTree

import pytest

from benchmarks.hosts import __main__ as command
from benchmarks.hosts import probe
from benchmarks.hosts.calibration import compare
from benchmarks.hosts.curves import Growth, curves, growths
from benchmarks.hosts.fleet import HOSTS_PER_GENERATOR, Size
from benchmarks.hosts.plan import shares
from benchmarks.hosts.region import MAX_GENERATORS, MAX_REGIONS, host_ip, host_name
from benchmarks.picture import draw


@pytest.mark.parametrize(
    ("real", "hollow", "agrees"), [(100, 110, True), (100, 90, True), (100, 111, False), (100, 89, False)]
)
def test_calibration_tolerates_a_tenth(real, hollow, agrees):
    (comparison,) = compare({"real node.poll calls": real, "hollow node.poll calls": hollow, "any chunks bytes": 5})
    assert comparison.agrees == agrees


def test_a_method_of_only_one_kind_of_host_never_agrees():
    comparisons = compare({"real node.caches calls": 1, "hollow node.leave calls": 1})
    assert {one.method: one.agrees for one in comparisons} == {"node.caches": False, "node.leave": False}


def test_growth_compares_the_smallest_and_the_largest_fleet_of_one_layout():
    figures = {
        Size(10_000, 1): {"idle.each_host.leader": 15.0, "idle.each_host.central": 40.0},
        Size(1000, 1): {"idle.each_host.leader": 10.0, "idle.each_host.central": -1.0},
        Size(3000, 1): {},
        Size(1000, 4): {"idle.each_host.leader": 99.0},
    }
    assert list(growths(figures, 1)) == [Growth("idle.each_host.leader", (1000, 10_000), 1.5)]
    assert not list(growths(figures, 4))


def test_the_layouts_share_a_panel_and_a_failed_case_has_no_point(tmp_path):
    figures = {Size(hosts, regions): {"system.seconds": hosts / 100} for hosts in (1000, 3000) for regions in (1, 4)}
    figures[Size(10_000, 1)] = {}
    draw(tmp_path / "hosts.svg", "hosts", curves(figures), "{:,.0f} hosts")
    picture = ElementTree.parse(tmp_path / "hosts.svg")
    texts = [element.text for element in picture.findall("{*}text")]
    assert {"one region", "4 regions", "3,000 hosts"} <= set(texts)
    assert sum("system job" in text for text in texts) == 1
    assert [len(line.get("points").split()) for line in picture.findall("{*}polyline")] == [2, 2]


def test_hosts_are_split_evenly():
    assert shares(10, 4) == [3, 3, 2, 2]


def test_each_host_has_its_own_loopback_address():
    hosts = [
        (region, generator, number)
        for region in range(1, MAX_REGIONS + 1)
        for generator in range(MAX_GENERATORS + 1)
        for number in (0, 249, 250, HOSTS_PER_GENERATOR - 1)
    ]
    addresses = {tuple(map(int, host_ip(*host).split("."))) for host in hosts}
    assert len(addresses) == len(hosts)
    assert all(address[0] == 127 and max(address) <= 255 for address in addresses)


def test_the_probe_tells_the_kinds_of_host_by_name():
    real = host_name(probe.REAL, 0, 7)
    hollow = host_name(probe.HOLLOW, 1, 7)
    assert len(real) == len(hollow)
    assert [probe.kind_of(name) for name in (real, f"node-{hollow}", "r1s1")] == [probe.REAL, probe.HOLLOW, ""]


def test_a_failed_case_is_recorded_and_does_not_end_the_run(capsys):
    failed = []
    with command.contained("idle", failed):
        raise AssertionError("too slow")
    assert failed == ["idle"]
    assert "too slow" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ("--hosts 1000,many", "positive numbers"),
        ("--slow 0", "--slow must be at least 1"),
        ("--hosts 4", "each region needs two hosts"),
        ("--servers 1", "failover needs --servers 3"),
    ],
)
def test_bad_arguments_are_rejected_before_anything_starts(arguments, error, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["hosts", *arguments.split()])
    with pytest.raises(SystemExit):
        command.parse_arguments()
    assert error in capsys.readouterr().err
