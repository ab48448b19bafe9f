"""The steps of "Replacing the authoritative region" in docs/reference/federation.md, on two Ray clusters."""

from __future__ import annotations

import pytest

from orch.model.errors import Forbidden
from tests.cluster.two_regions import eventually, has_all_servers, two_regions

pytestmark = [pytest.mark.extended]

HOSTS = {"eu": ("eu1",), "us": ("us1",)}


def test_a_lost_authoritative_region_is_replaced_and_returns_without_revoked_tokens() -> None:
    with two_regions("acl { enabled = true }\n", has_all_servers, HOSTS) as regions:

        def join() -> bool:
            return regions.join("eu1")

        def accessors(host: str) -> set[str]:
            return {one["AccessorID"] for one in regions.client(host).get("/v1/acl/tokens").data}

        def make_us_authoritative(region: str) -> None:
            for host in HOSTS[region]:
                file = regions.home / f"{host}.hcl"
                file.write_text(file.read_text().replace('authoritative_region = "eu"', 'authoritative_region = "us"'))
                regions.start_agent(host)
            for host in HOSTS[region]:
                status = regions.client(host).get
                eventually(
                    lambda get=status: get("/v1/operator/federation").data["AuthoritativeRegion"] == "us", host, 300
                )

        regions.bootstrap()
        leaked = regions.client("eu1").put("/v1/acl/token", {"Type": "management", "Global": True}).data
        eventually(join, "the join")
        eventually(lambda: leaked["AccessorID"] in accessors("us1"), "the replication of tokens")

        regions.kill("eu")
        assert regions.orch("us1", "server", "force-leave", "eu").returncode == 0
        make_us_authoritative("us")
        eventually(
            lambda: regions.orch("us1", "acl", "token", "delete", leaked["AccessorID"]).returncode == 0, "revoke"
        )
        regions.client("us1").put("/v1/namespace/team", {"Name": "team"})

        make_us_authoritative("eu")
        eventually(join, "the second join")
        eventually(lambda: regions.client("eu1").get("/v1/namespace/team").data, "replication from us")
        regions.token = leaked["SecretID"]
        for host in regions.net.hosts:
            with pytest.raises(Forbidden):
                accessors(host)
