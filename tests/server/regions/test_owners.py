"""A region with an owner admits no member without a token, even before its ACL bootstrap."""

import pytest

from orch.common.owner import owner_secret
from orch.model.errors import Forbidden
from tests.support.regions import local_regions


async def test_a_join_needs_the_other_regions_token(tmp_path):
    async with local_regions(tmp_path) as world:
        for name in ("eu", "us"):
            await world.start(name, options={"acl_enabled": "1"}, owner_secret=owner_secret(name))
        for token in ("", owner_secret("us")):
            with pytest.raises(Forbidden, match="needs a management token"):
                await world.join("us", "eu", token)
        await world.join("us", "eu", owner_secret("eu"))
        assert (await world.http("eu", "PUT", "/v1/acl/bootstrap", token=owner_secret("eu"))).status == 200
        assert set(world["eu"].server.regions.names()) == {"eu", "us"}
