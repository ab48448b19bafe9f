"""Two Ray clusters with ACLs: a join before the bootstrap gives no privileges, and every join is audited."""

from __future__ import annotations

import json

import pytest

from orch.model.errors import Forbidden, OrchError
from tests.cluster.two_regions import HOSTS, PORT, TwoRegions, eventually, has_all_servers, two_regions

pytestmark = [pytest.mark.extended]

CONFIG = "acl { enabled = true }\naudit { enabled = true }\n"


def joins(regions: TwoRegions) -> list[tuple[str, str]]:
    """The outcome and accessor of each audited request of `us` to join `eu`."""
    logs = (log for host in HOSTS["eu"] for log in (regions.home / host).glob("**/audit/audit.log"))
    lines = [json.loads(line) for log in logs for line in log.read_text().splitlines()]
    return [
        (one["outcome"], one["accessor"])
        for one in lines
        if one["method"] == "RPC" and one["object"] == {"region": "us"}
    ]


def test_a_region_that_joined_before_the_bootstrap_keeps_no_rights() -> None:
    with two_regions(CONFIG, has_all_servers) as regions:

        def members(host: str) -> list[str]:
            return regions.client(host).get("/v1/regions").data

        def join() -> bool:
            return regions.orch("us1", "server", "join", f"{regions.net.address('eu2')}:{PORT}").returncode == 0

        eventually(join, "the join without a token")
        eventually(lambda: all(members(host) == ["eu", "us"] for host in regions.net.hosts), "the membership")
        assert ("success", "") in joins(regions)
        with pytest.raises(Forbidden):
            regions.client("us1", "eu").put("/v1/namespace/early", {"Name": "early"})

        root = regions.client("eu3").put("/v1/acl/bootstrap").data
        eventually(lambda: all(members(host) == ["eu"] for host in HOSTS["eu"]), "the removal of us")
        regions.token = root["SecretID"]
        regions.client("eu1").put("/v1/var/secret", {"Items": {"key": "value"}})
        with pytest.raises(Forbidden):  # no token was replicated
            regions.client("us1").get("/v1/acl/tokens")
        regions.token = ""
        for request in (lambda to: to.get("/v1/var/secret"), lambda to: to.put("/v1/namespace/x", {"Name": "x"})):
            with pytest.raises(OrchError, match=r"No path to region|as a member|Permission denied"):
                request(regions.client("us1", "eu"))
        eventually(lambda: not join() and ("denied", "") in joins(regions), "the audit of a denied join")
        assert members("eu1") == ["eu"]

        regions.token = root["SecretID"]
        eventually(join, "the join with a management token")
        assert ("success", root["AccessorID"]) in joins(regions)
        assert eventually(lambda: regions.client("us1", "eu").get("/v1/var/secret").data, "forwarding")["Items"]
        eventually(lambda: regions.client("us1").get("/v1/acl/tokens").data, "the replication of tokens")
        assert [one["Name"] for one in regions.client("eu2").get("/v1/namespaces").data] == ["default"]
