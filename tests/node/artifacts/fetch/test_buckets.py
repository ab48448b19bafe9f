"""S3 and GCS sources, against a bucket and credential services on loopback."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from urllib.parse import parse_qsl, unquote, urlsplit
from xml.sax.saxutils import escape

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from orch.node.artifacts.fetch.source import FetchFailed
from tests.support.web_certificate import server_context
from tests.support.web_server import Reply, Request, Site, download, serve

pytestmark = pytest.mark.slow
OBJECTS = {"top +ü.txt": "1", "set/": "", "set/a": "a", "set/deep/": "", "set/deep/b": "b", "set/e/": "", "set2/d": "d"}
SET = {"local/a": b"a", "local/deep/b": b"b"}
KEYS = "aws_access_key_id=me&aws_access_key_secret=s"
ROLE = {"AccessKeyId": "role", "SecretAccessKey": "s", "Token": "t", "Expiration": "2099-01-01T00:00:00Z"}
METADATA = {"ETag": '"1"', "Last-Modified": "Wed, 01 Jan 2020 00:00:00 GMT"}
PAGE = 2


def bucket(request: Request, objects: Mapping[str, str] = OBJECTS) -> Reply:
    """The bucket `b`, in the XML API that S3 and GCS share."""
    url = urlsplit(request.path)
    query, key = dict(parse_qsl(url.query)), unquote(url.path).removeprefix("/b").removeprefix("/")
    if key:
        content = query.get("versionId") or objects.get(key)
        return Reply(404) if content is None else Reply(body=content.encode(), headers=METADATA)
    start = int(query.get("continuation-token", 0))
    keys = [key for key in sorted(objects) if key.startswith(query.get("prefix", ""))]
    entries = "".join(
        f"<Contents><Key>{escape(key)}</Key><Size>{len(objects[key])}</Size>"
        "<LastModified>2020-01-01T00:00:00Z</LastModified></Contents>"
        for key in keys[start : start + PAGE]
    )
    more = f"<NextContinuationToken>{start + PAGE}</NextContinuationToken>" if len(keys) > start + PAGE else ""
    return Reply(body=f"<ListBucketResult>{entries}{more}</ListBucketResult>".encode())


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Site]:
    with serve(tmp_path / "www", bucket) as site:
        yield site


def logins(site: Site) -> set[str]:
    """Who signed the requests since the last call."""
    requests, site.requests = site.requests, []
    return {request.headers.get("Authorization", "").partition("/")[0].rpartition("=")[2] for request in requests}


def test_an_object_a_version_or_a_prefix(store: Site, tmp_path: Path) -> None:
    base = f"s3::{store.url}/b"
    assert download(tmp_path / "a", f"{base}/top%20%2B%C3%BC.txt?{KEYS}&region=eu-west-1") == {"local/top +ü.txt": b"1"}
    assert "/eu-west-1/s3/" in store.requests[0].headers["Authorization"]
    assert download(tmp_path / "b", f"{base}/set/a?{KEYS}&version=v7") == {"local/a": b"v7"}
    assert logins(store) == {"me"}
    keys = {"AWS_ACCESS_KEY_ID": "node", "AWS_SECRET_ACCESS_KEY": "s"}
    assert download(tmp_path / "c", f"{base}/set", environment=keys) == SET
    assert logins(store) == {"node"}
    with pytest.raises(FetchFailed, match="the bucket has no object 'nothing'"):
        download(tmp_path / "d", f"{base}/nothing?{KEYS}")


def test_without_credentials_requests_are_unsigned_and_nothing_else_is_contacted(tmp_path: Path) -> None:
    """All traffic goes through a proxy of the test, so a request to a metadata service would show up there."""
    with serve(tmp_path / "proxy", bucket) as proxy:
        environment = {"http_proxy": proxy.url, "https_proxy": proxy.url}
        environment |= {"AWS_CONTAINER_CREDENTIALS_FULL_URI": proxy.url, "AWS_METADATA_ENDPOINT": proxy.url}
        for name, source in (
            ("s3", "s3::http://store.invalid/b/set"),
            ("gcs", "gcs::http://store.invalid/storage/v1/b/set"),
        ):
            assert download(tmp_path / name, source, environment=environment) == SET
        assert {urlsplit(request.path).netloc for request in proxy.requests} == {"store.invalid"}
        assert logins(proxy) == {""}


def test_a_slow_down_response_is_retried_and_a_truncated_object_fails(store: Site, tmp_path: Path) -> None:
    store.respond = lambda request: Reply(503) if len(store.requests) == 1 else bucket(request)
    assert download(tmp_path / "a", f"s3::{store.url}/b/set/a?{KEYS}") == {"local/a": b"a"}
    store.respond = lambda request: Reply(body=b"x" * 1000, headers={"Content-Length": "1000000"})
    with pytest.raises(FetchFailed, match="ended early"):
        download(tmp_path / "b", f"s3::{store.url}/b/cut?{KEYS}")
    store.respond = lambda request: Reply(403, b"<Error><Code>SignatureDoesNotMatch</Code></Error>")
    with pytest.raises(FetchFailed, match=r"403 \(SignatureDoesNotMatch\)"):
        download(tmp_path / "b", f"s3::{store.url}/b/cut?{KEYS}")
    assert list((tmp_path / "b/main").iterdir()) == []


def test_credentials_do_not_follow_a_redirect(store: Site, tmp_path: Path) -> None:
    with serve(tmp_path / "other", bucket, host="127.0.0.2") as other:
        store.respond = lambda request: Reply(307, headers={"Location": f"{other.url}{request.path}"})
        assert download(tmp_path / "a", f"s3::{store.url}/b/set/a?{KEYS}") == {"local/a": b"a"}
        assert logins(other) == {""}
        with pytest.raises(FetchFailed, match="redirected to another host"):
            download(tmp_path / "b", f"s3::{store.url}/b/set/a?{KEYS}&aws_access_token=t")
        assert other.requests == []


def test_object_names_cannot_escape(store: Site, tmp_path: Path) -> None:
    store.respond = lambda request: bucket(request, {"set/../../evil": "x"})
    with pytest.raises(FetchFailed, match="escapes the destination directory"):
        download(tmp_path / "a", f"s3::{store.url}/b/set?{KEYS}")
    assert list(tmp_path.rglob("evil")) == []
    store.respond = lambda request: bucket(request, {"set/a//b": "x"})
    with pytest.raises(FetchFailed, match="'set/a//b'"):
        download(tmp_path / "b", f"s3::{store.url}/b/set?{KEYS}")


def test_a_gcs_object_without_a_length(store: Site, tmp_path: Path) -> None:
    unsized = Reply(body=b"a", headers={**METADATA, "Connection": "close"})
    store.respond = lambda request: unsized if unquote(request.path).endswith("set/a") else bucket(request)
    environment = {"STORAGE_EMULATOR_HOST": store.url, "GOOGLE_OAUTH_ACCESS_TOKEN": "t"}
    assert download(tmp_path / "a", f"gcs::{store.url}/storage/v1/b/set", environment=environment) == SET
    assert logins(store) == {"Bearer t"}


def test_tls_with_the_nodes_ca_bundle(tmp_path: Path) -> None:
    with serve(tmp_path / "www", bucket, tls=server_context(tmp_path / "own.pem", is_ca=False)) as store:
        source = f"s3::{store.url}/b/set/a?{KEYS}"
        with pytest.raises(FetchFailed, match="certificate verify failed"):
            download(tmp_path / "a", source)
        assert download(tmp_path / "a", source, insecure=True) == {"local/a": b"a"}
        assert download(tmp_path / "c", source.replace("s3::https", "s3"), insecure=True) == {"local/a": b"a"}
        trusted = {"SSL_CERT_FILE": str(tmp_path / "own.pem")}
        assert download(tmp_path / "b", source, environment=trusted) == {"local/a": b"a"}


def test_aws_roles(store: Site, tmp_path: Path) -> None:
    def aws(request: Request) -> Reply:
        if b"WebIdentityToken=jwt" in request.body:
            fields = {**ROLE, "AccessKeyId": "web", "SessionToken": "t"}
            return Reply(body=f"<R>{''.join(f'<{name}>{text}</{name}>' for name, text in fields.items())}</R>".encode())
        if request.headers["Authorization"] == "jwt":
            return Reply(body=json.dumps({**ROLE, "AccessKeyId": "container"}).encode())
        return Reply(body=json.dumps(ROLE).encode() if request.path.endswith("/name") else b"name")

    token = tmp_path / "token"
    token.write_text("jwt\n")
    with serve(tmp_path / "aws", aws) as service:
        instance = {"AWS_EC2_METADATA_SERVICE_ENDPOINT": service.url}
        container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": service.url, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token}
        web = {"AWS_ROLE_ARN": "arn", "AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ENDPOINT_URL_STS": service.url}
        for login, variables in (("role", instance), ("container", {**instance, **container}), ("web", web)):
            environment = {name: str(value) for name, value in variables.items()}
            assert download(tmp_path / login, f"s3::{store.url}/b/set", environment=environment) == SET
            assert logins(store) == {login}


def test_google_tokens_are_refreshed_and_go_only_to_trusted_hosts(store: Site, tmp_path: Path) -> None:
    def google(request: Request) -> Reply:
        name = "federated" if b"subject_token=jwt" in request.body else f"token{len(service.requests)}"
        return Reply(body=json.dumps({"access_token": name, "expires_in": 3600 if request.body else 0}).encode())

    source, account = f"gcs::{store.url}/storage/v1/b/set", tmp_path / "account.json"
    with serve(tmp_path / "google", google) as service:
        instance = {"GCE_METADATA_HOST": urlsplit(service.url).netloc}
        assert download(tmp_path / "a", source, environment=instance) == SET
        assert (logins(store), service.requests) == ({""}, [])
        assert download(tmp_path / "b", source, environment={**instance, "STORAGE_EMULATOR_HOST": store.url}) == SET
        assert logins(store) > {"Bearer token1", "Bearer token2"}

        environment = {"STORAGE_EMULATOR_HOST": store.url, "GOOGLE_APPLICATION_CREDENTIALS": str(account)}
        (tmp_path / "token").write_text("jwt")
        external = {"type": "external_account", "audience": "a", "subject_token_type": "jwt", "token_url": service.url}
        account.write_text(json.dumps({**external, "credential_source": {"file": str(tmp_path / "token")}}))
        assert download(tmp_path / "c", source, environment=environment) == SET
        assert logins(store) == {"Bearer federated"}

    plain = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    key = rsa.generate_private_key(65537, 2048).private_bytes(*plain).decode()
    account.write_text(json.dumps({"client_email": "me@example.org", "private_key": key}))
    assert download(tmp_path / "d", source, environment=environment) == SET
    assert {login[:10] for login in logins(store)} == {"Bearer eyJ"}
