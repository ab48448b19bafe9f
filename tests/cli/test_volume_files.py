"""Volume specifications are equivalent in HCL and JSON."""

from __future__ import annotations

from pathlib import Path

import pytest

from orch.cli.commands.volume.files import EXAMPLES, csi_volume, host_volume
from orch.cli.failure import Failure
from orch.cli.files.file_schema import check_api_json
from orch.cli.files.hcl_file import read_block
from tests.support.cli import Run


@pytest.mark.parametrize(("kind", "read"), [("host", host_volume), ("csi", csi_volume)])
def test_hcl_and_json_examples_describe_the_same_volume(tmp_path: Path, kind: str, read: type) -> None:
    found = {}
    for form in ("hcl", "json"):
        (tmp_path / f"v.{form}").write_text(EXAMPLES[kind, form])
        found[form] = read(read_block(str(tmp_path / f"v.{form}"), "volume"), "")
    assert found["json"].pop("Type") == kind
    said = {name: value for name, value in found["hcl"].items() if value}
    assert said == {"Namespace": "default", **found["json"]}


def test_csi_volume_topology_and_capacity_are_parsed(tmp_path: Path) -> None:
    (tmp_path / "v.hcl").write_text("""
        id           = "data"
        capacity_max = "2GB"
        topology_request {
          required {
            topology { segments { "example.com/zone" = "a", "rack" = "1" } }
            topology { segments { "example.com/zone" = "b" } }
          }
        }
    """)
    data = read_block(str(tmp_path / "v.hcl"), "volume")
    volume = csi_volume(data, "apps")
    assert (volume["Namespace"], volume["RequestedCapacityMax"]) == ("apps", 2_000_000_000)
    wanted = [{"Segments": {"example.com/zone": "a", "rack": "1"}}, {"Segments": {"example.com/zone": "b"}}]
    assert volume["RequestedTopologies"] == {"Required": wanted, "Preferred": None}
    with pytest.raises(Failure, match="is not a size"):
        csi_volume({**data, "capacity_min": "much"}, "")


@pytest.mark.parametrize(
    ("text", "size"),
    [("100M", 10**8), ("1G", 10**9), ("2 gi", 2 << 30), ("1.5KiB", 1536), ("4.35GB", 435 * 10**7), ("1,024 B", 1024)],
)
def test_size_units(text: str, size: int) -> None:
    assert host_volume({"capacity_min": text}, "")["RequestedCapacityMinBytes"] == size


@pytest.mark.parametrize("text", ["1,5G", "1.2.3G", "-1G", "10iB", "G"])
def test_an_ambiguous_size_is_rejected(text: str) -> None:
    with pytest.raises(Failure, match=r"capacity_min = .* is not a size"):
        host_volume({"capacity_min": text}, "")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_constraints_keep_their_interpolation(tmp_path: Path, encoding: str) -> None:
    text = 'constraint {\r\n  attribute = "${attr.kernel.name}"\r\n  value = "linux"\r\n}\r\n'
    (tmp_path / "v.hcl").write_bytes(text.encode(encoding))
    volume = host_volume(read_block(str(tmp_path / "v.hcl"), "volume"), "")
    assert volume["Constraints"] == [{"LTarget": "${attr.kernel.name}", "RTarget": "linux", "Operand": "="}]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ('capacity_mx = "1G"', 'Error: unknown key "capacity_mx". Did you mean "capacity_max"?'),
        ("capability {\n acess_mode = 1\n}", 'Error: unknown key "capability.acess_mode". Did you mean "access_mode"?'),
        ('capability = "rw"', '"capability" must be a block'),
        ("parameters {\n v = 1.10\n}", '"parameters.v" must be a string in double quotes'),
        ('type = "csi"', 'v.hcl:2: "type" is set twice'),
    ],
)
def test_errors_in_a_volume_file_name_the_key(run: Run, tmp_path: Path, line: str, message: str) -> None:
    (tmp_path / "v.hcl").write_text(f'type = "host"\n{line}\n')
    assert message in run("volume", "create", str(tmp_path / "v.hcl")).err


@pytest.mark.parametrize(
    ("kind", "data", "key"),
    [
        ("HostVolume", {"Name": "a", "Type": "host", "Parameter": {"mode": "0700"}}, "Parameter"),
        ("HostVolume", {"RequestedCapabilities": [{"AcessMode": "x"}]}, "RequestedCapabilities.AcessMode"),
        ("CSIVolume", {"ID": "a", "MountOptions": {"MountFlag": ["ro"]}}, "MountOptions.MountFlag"),
        ("Namespace", {"Capabilities": {"DisabledTaskDriver": ["raw_exec"]}}, "Capabilities.DisabledTaskDriver"),
    ],
)
def test_an_unknown_key_in_api_json_is_rejected(kind: str, data: dict[str, object], key: str) -> None:
    with pytest.raises(Failure, match=f'unknown key "{key}". Did you mean'):
        check_api_json(data, kind)
    check_api_json({"name": "a", "OfAnotherRelease": None}, kind)
