"""An ingress that checks no token serves no page of another site."""

import pytest

from tests.server.serving.ingress.replicas import says
from tests.support.cases import cases

PAGE = "https://app.example.com"


@pytest.fixture
def open_rig(rig):
    rig.front._needs_token = False
    return rig


@cases(
    "method, headers, status",
    curl=("POST", {}, 200),
    localhost=("GET", {"Host": "localhost:4656"}, 200),
    rebinding=("GET", {"Host": "evil.example:4656", "Sec-Fetch-Site": "same-origin"}, 403),
    own_page=("POST", {"Sec-Fetch-Site": "same-origin"}, 200),
    foreign_post=("POST", {"Sec-Fetch-Site": "cross-site", "Origin": "https://evil.example"}, 403),
    foreign_image=("GET", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "image"}, 403),
    foreign_form=("POST", {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": "document"}, 403),
    origin_alone=("GET", {"Origin": "https://evil.example"}, 403),
    link=("GET", {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": "document"}, 200),
    allowed_page=("POST", {"Sec-Fetch-Site": "cross-site", "Origin": PAGE}, 200),
)
async def test_which_requests_an_open_ingress_serves(open_rig, method, headers, status):
    await open_rig.serve(says("fine"), allowed_origins=(PAGE,))
    async with open_rig.client.request(method, "/team/chat/", headers=headers) as response:
        assert response.status == status
