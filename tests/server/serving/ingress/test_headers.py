"""The headers that change between a caller and a replica, and the settings that a server gives its ingress."""

import pytest
from aiohttp.test_utils import make_mocked_request
from multidict import CIMultiDict

from orch.model.serving.routes import Route
from orch.server.serving.ingress.headers import Passage
from orch.server.serving.ingress_settings import config_of, url_of


def passage(headers, **route):
    request = make_mocked_request("GET", "/team/chat/", {"Host": "own", **headers})
    return Passage(request, Route("/team/chat", 1, 1, 1, **route), "/", "SECRET", lambda path: "/team/" in path)


@pytest.mark.parametrize(
    ("sent", "route", "seen"),
    [
        ({"A": "1"}, {}, {"A": "1", "Host": "own", "X-Forwarded-Prefix": "/team/chat", "X-Forwarded-Proto": "http"}),
        ({"A": "key SECRET", "X-Nomad-Token": "1"}, {}, {"A": None, "X-Nomad-Token": None}),
        ({"Expect": "1", "Proxy-Authorization": "1"}, {}, {"Expect": None, "Proxy-Authorization": None}),
        ({"Connection": "a, content-length", "A": "1", "Content-Length": "1"}, {}, {"A": None, "Content-Length": "1"}),
        ({"Connection": "close", "TE": "1", "Upgrade": "h2c"}, {}, {"Connection": None, "TE": None, "Upgrade": None}),
        ({"X-Forwarded-Proto": "https"}, {}, {"X-Forwarded-Proto": "https"}),
        ({"X-Orch-At-Root": "1", "X-Forwarded-Prefix": "/a"}, {}, {"X-Orch-At-Root": None, "X-Forwarded-Prefix": None}),
        ({}, {"host_header": "localhost:1"}, {"Host": "localhost:1", "X-Forwarded-Host": "own"}),
    ],
)
def test_the_headers_for_a_program(sent, route, seen):
    headers = passage(sent, **route).to_replica()
    assert {name: headers.get(name) for name in seen} == seen


@pytest.mark.parametrize(
    ("sent", "route", "received", "seen"),
    [
        ({}, {}, {"Location": "http://own/a"}, {"Location": "/team/chat/a"}),
        ({}, {}, {"Location": "/team/other/a"}, {"Location": "/team/other/a"}),
        ({}, {}, {"Location": "http://other/a"}, {"Location": "http://other/a"}),
        ({}, {"host_header": "localhost:1"}, {"Location": "http://localhost:1/a"}, {"Location": "/team/chat/a"}),
        ({"X-Orch-At-Root": "1"}, {}, {"Location": "/a"}, {"Location": "/a"}),
        ({}, {}, {"Keep-Alive": "1", "A": "1"}, {"Keep-Alive": None, "A": "1", "Location": None}),
        ({"Origin": "a"}, {"allowed_origins": ("*",)}, {}, {"Access-Control-Allow-Origin": "a", "Vary": "Origin"}),
        ({"Origin": "a"}, {"allowed_origins": ("b",)}, {}, {"Access-Control-Allow-Origin": None}),
    ],
)
def test_the_headers_for_a_caller(sent, route, received, seen):
    headers = passage(sent, **route).to_caller(CIMultiDict(received))
    assert {name: headers.get(name) for name in seen} == seen


@pytest.mark.parametrize(
    ("options", "url", "needs_token"),
    [
        ({}, "http://10.0.0.1:4656", False),
        ({"http_host": "0.0.0.0"}, "http://10.0.0.9:4656", False),
        ({"http_advertise": "name:4646", "ingress.port": "80", "acl_enabled": "true"}, "http://name:80", True),
        ({"ingress.cert_file": "a", "ingress.key_file": "b"}, "https://10.0.0.1:4656", False),
        ({"ingress.url": "https://models.example/"}, "https://models.example", False),
    ],
)
def test_where_callers_reach_an_ingress(options, url, needs_token):
    settings = {"data_dir": "data", "http_host": "10.0.0.1", "http_port": 4646, "http_advertise": "", **options}
    config = config_of(settings, "1")
    assert (url_of(settings, config, "10.0.0.9"), config.needs_token) == (url, needs_token)
