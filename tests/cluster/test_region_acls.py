"""Two Ray clusters with ACLs: a join needs a token even before the bootstrap, and every join is audited."""

from __future__ import annotations

import json

import pytest

from orch.model.errors import OrchError
from tests.cluster.two_regions import HOSTS, TwoRegions, eventually, has_all_servers, two_regions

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


def test_only_a_management_token_lets_a_region_join() -> None:
    with two_regions(CONFIG, has_all_servers) as regions:

        def members(host: str) -> list[str]:
            return regions.client(host).get("/v1/regions").data

        eventually(lambda: not regions.join("eu2") and ("denied", "") in joins(regions), "the audit of a denied join")
        assert members("eu1") == ["eu"]
        with pytest.raises(OrchError, match=r"No path to region|as a member|Permission denied"):
            regions.client("us1", "eu").put("/v1/namespace/x", {"Name": "x"})

        root = regions.bootstrap()
        regions.client("eu1").put("/v1/var/secret", {"Items": {"key": "value"}})
        eventually(lambda: regions.join("eu2"), "the join with a management token")
        assert ("success", root["AccessorID"]) in joins(regions)
        assert eventually(lambda: regions.client("us1", "eu").get("/v1/var/secret").data, "forwarding")["Items"]
        eventually(lambda: regions.client("us1").get("/v1/acl/tokens").data, "the replication of tokens")
        assert [one["Name"] for one in regions.client("eu2").get("/v1/namespaces").data] == ["default"]
