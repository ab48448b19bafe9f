"""What passes between a task and the host's proxy."""

from types import SimpleNamespace

import pytest

from orch.common.integrations.host_proxy import SYSTEM_BUNDLES, HostProxy, has_own_authorities
from orch.node.networking.proxy_relay import Refused, request_for_proxy, response_for_task
from orch.node.task_hooks.proxy import may_use_proxy
from orch.task.proxy_access import variables_for

HOST = HostProxy.of({"http_proxy": "a:b@proxy:1", "https_proxy": "a:b@proxy:2", "no_proxy": "corp.example"})
LOGIN = b"Proxy-Authorization: Basic YTpi"


def test_a_request_gets_the_hosts_login_and_a_connection_of_its_own():
    own = b"Connection: keep-alive\r\n folded\r\nProxy-Authorization: own\r\nAccept: a\r\n\r\n"
    proxy, head = request_for_proxy(b"GET http://pypi.example/a HTTP/1.1\r\n" + own, HOST)
    assert (proxy.address, head.splitlines()[1:]) == (
        "http://proxy:1",
        [LOGIN, b"Connection: close", b"Accept: a", b""],
    )
    proxy, head = request_for_proxy(b"CONNECT pypi.example:443 HTTP/1.1\r\n\r\n", HOST)
    assert (proxy.address, head.splitlines()[1:]) == ("http://proxy:2", [LOGIN, b""])


@pytest.mark.parametrize(
    ("start", "status"),
    [
        (b"TRACE http://pypi.example/ HTTP/1.1", "400"),
        (b"GET /status HTTP/1.1", "400"),
        (b"", "400"),
        (b"CONNECT pypi.example:none HTTP/1.1", "400"),
        (b"POST http://git.example/ HTTP/1.1\r\nTransfer-Encoding: chunked", "411"),
        (b"CONNECT 127.0.0.1:6379 HTTP/1.1", "403"),
        (b"GET http://vault.corp.example/ HTTP/1.1", "403"),
    ],
)
def test_other_requests_are_refused(start, status):
    with pytest.raises(Refused, match=f"^{status}"):
        request_for_proxy(start + b"\r\n\r\n", HOST)


def test_an_error_page_does_not_reach_the_task():
    head, has_body = response_for_task(b"HTTP/1.1 401 No\r\nWWW-Authenticate: Basic\r\nContent-Length: 9\r\n\r\n")
    assert (head.splitlines()[1:3], has_body) == ([b"WWW-Authenticate: Basic", b"Content-Length: 0"], False)
    assert response_for_task(b"HTTP/1.1 200 OK\r\n\r\n") == (b"HTTP/1.1 200 OK\r\n\r\n", True)


@pytest.mark.parametrize(
    ("run", "driver", "modes", "config", "expected"),
    [
        (None, "python", [], {}, True),
        ("a run", "docker", ["bridge"], {}, True),
        (None, "docker", [], {}, False),
        ("a run", "python", ["none"], {}, False),
        ("a run", "python", ["cni/closed"], {}, False),
        ("a run", "docker", [], {"network_mode": "none"}, False),
    ],
)
def test_only_orchs_own_code_in_an_open_network_gets_the_proxy(run, driver, modes, config, expected):
    group = SimpleNamespace(networks=[SimpleNamespace(mode=mode) for mode in modes])
    assert may_use_proxy(SimpleNamespace(run=run), group, SimpleNamespace(driver=driver, config=config)) == expected


def test_a_runs_own_exceptions_and_certificates_count():
    described = {"schemes": ["https"], "no_proxy": "localhost", "authorities": "PEM"}
    found = variables_for(described, 7, "/bundle", {"NO_PROXY": "mirror", "PIP_CERT": "/own"})
    assert (found["https_proxy"], "http_proxy" in found) == ("http://127.0.0.1:7", False)
    assert (found["no_proxy"], found["PIP_CERT"], found["SSL_CERT_FILE"]) == ("localhost,mirror", "/own", "/bundle")


@pytest.mark.parametrize(("schemes", "own"), [([], {}), (["https"], {"HTTPS_PROXY": ""})])
def test_the_hosts_certificates_count_without_its_proxy(schemes, own):
    described = {"schemes": schemes, "no_proxy": "localhost", "authorities": "PEM"}
    trust = {"SSL_CERT_FILE": "/bundle", "PIP_CERT": "/bundle", "GIT_SSL_CAINFO": "/bundle"}
    assert variables_for(described, 7, "/bundle", own) == trust


@pytest.mark.parametrize(("path", "is_own"), [("", False), (SYSTEM_BUNDLES[0], False), ("/etc/orch/ca.pem", True)])
def test_only_another_bundle_than_the_systems_is_the_hosts_own(path, is_own):
    assert has_own_authorities({"SSL_CERT_FILE": path}) == is_own


def test_installers_get_the_exceptions_without_their_ports():
    host = HostProxy.of({"https_proxy": "proxy:1", "no_proxy": "10.1.2.3:8080,*.corp.example:443,[fd00::1]:80,fd00::2"})
    assert host.no_proxy.startswith("10.1.2.3,corp.example,fd00::1,fd00::2,")
