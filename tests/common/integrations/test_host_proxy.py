"""Which requests use the host's proxy."""

import base64

import pytest

from orch.common.integrations import host_proxy
from orch.common.integrations.host_proxy import HostProxy, InvalidProxy, Proxy, authorities
from tests.support.web_certificate import make_certificate


@pytest.mark.parametrize(
    ("no_proxy", "url", "is_direct"),
    [
        ("", "https://hooks.example/a", False),
        ("", "https://localhost:8443", True),
        ("", "https://127.0.0.2", True),
        ("", "https://[::1]:4646", True),
        ("", "http://hooks.example", True),  # this scheme has no proxy
        ("*", "https://10.0.0.1", True),
        ("corp.example", "https://Git.Corp.Example./a", True),
        (".corp.example", "https://corp.example", True),
        ("a, *.corp.example", "https://git.corp.example", True),
        ("corp.example", "https://notcorp.example", False),
        ("corp.example", "https://corp.example@other.example", False),
        ("10.0.0.0/8", "https://10.2.3.4:9000", True),
        ("10.0.0.0/8", "https://11.2.3.4", False),
        ("0.0.1", "https://10.0.0.1", False),
        ("fd00::/8", "https://[fd00::1]", True),
        ("[fd00::1]:443", "https://[fd00::1]", True),
        ("corp.example:9000", "https://corp.example:9000", True),
        ("corp.example:9000", "https://corp.example", True),
    ],
)
def test_exceptions_from_the_proxy(no_proxy, url, is_direct):
    host = HostProxy.of({"HTTPS_PROXY": "proxy:3128", "NO_PROXY": no_proxy})
    assert host.for_url(url) == (None if is_direct else Proxy("http://proxy:3128"))


def test_an_empty_variable_in_lower_case_turns_the_proxy_off():
    assert HostProxy.of({"https_proxy": "", "HTTPS_PROXY": "proxy:3128"}).variables() == {}


@pytest.mark.parametrize("login", ["ann:p@ss/w#rd", "ann:p%40ss%2Fw%23rd"])
def test_a_password_need_not_be_encoded(login):
    proxy = Proxy.parse(f"http://{login}@proxy:3128/")
    assert (proxy.address, proxy.url) == ("http://proxy:3128", "http://ann:p%40ss%2Fw%23rd@proxy:3128")
    assert base64.b64decode(proxy.headers["Proxy-Authorization"].split()[1]) == b"ann:p@ss/w#rd"


@pytest.mark.parametrize("value", ["socks5://ann:secret@proxy:1080", "http://ann:secret", "ann:secret@", "a/secret"])
def test_a_wrong_variable_is_named_without_its_value(value):
    host = HostProxy.of({"https_proxy": value})
    assert host.for_url("https://localhost") is None
    with pytest.raises(InvalidProxy, match="https_proxy names no HTTP proxy") as caught:
        host.for_url("https://hooks.example")
    assert "secret" not in str(caught.value)


def test_the_authorities_have_no_key_and_no_duplicate(tmp_path, monkeypatch):
    for name in ("own", "system"):
        make_certificate(tmp_path / name, is_ca=True)
    monkeypatch.setattr(host_proxy, "SYSTEM_BUNDLES", [tmp_path / name for name in ("missing", "system", "system")])
    found = authorities({"SSL_CERT_FILE": str(tmp_path / "own")})
    assert (found.count("BEGIN"), found.count("BEGIN CERTIFICATE")) == (2, 2)
