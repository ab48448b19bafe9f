"""An import's location and credentials."""

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.model.errors import BadRequest
from orch.sdk.launch.imports.copy_objects import ACCOUNT, KEY_ID, SECRET_KEY, TOKEN
from orch.sdk.launch.imports.source import location_of, secrets_of

AWS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}


@pytest.mark.parametrize(
    ("url", "environment", "expected"),
    [
        ("s3://ml", {}, ("", "", "us-east-1")),
        ("s3://ml/a b/c?d%20#/", {"AWS_DEFAULT_REGION": "eu-1"}, ("a b/c?d%20#/", "", "eu-1")),
        ("s3://ml/a", {"AWS_REGION": "eu-2", "AWS_DEFAULT_REGION": "eu-1"}, ("a", "", "eu-2")),
        ("s3://ml/", {"AWS_ENDPOINT_URL": "http://a:1/"}, ("", "http://a:1", "us-east-1")),
        ("s3://ml", {"AWS_ENDPOINT_URL": "http://a", "AWS_ENDPOINT_URL_S3": "http://b"}, ("", "http://b", "us-east-1")),
        ("gs://ml/a", {"AWS_ENDPOINT_URL": "http://a"}, ("a", "", "")),
        ("gs://ml/a", {"STORAGE_EMULATOR_HOST": "a:1"}, ("a", "http://a:1", "")),
        ("gs://ml/a", {"STORAGE_EMULATOR_HOST": "https://a"}, ("a", "https://a", "")),
    ],
)
def test_a_location(url, environment, expected):
    assert location_of(url, environment) == (url[:2], "ml", *expected, False)


def test_a_variable_asks_for_virtual_hosted_addresses():
    assert location_of("s3://ml", {"AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "True"}).is_virtual_hosted
    assert not location_of("s3://ml", {"AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "0"}).is_virtual_hosted
    with pytest.raises(BadRequest, match="must be true or false, not 'virtual'"):
        location_of("s3://ml", {"AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "virtual"})
    with pytest.raises(BadRequest, match=r"127\.0\.0\.1 is an IP address: correct AWS_ENDPOINT_URL"):
        location_of("s3://ml", {"AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "1", "AWS_ENDPOINT_URL": "http://127.0.0.1:1"})


@pytest.mark.parametrize(
    ("url", "environment", "message"),
    [
        ("s3://", {}, "names no bucket"),
        ("s3://id:secret@ml/a", {}, "names no bucket"),
        ("s3://ml//", {}, "a prefix cannot"),
        ("s3://ml/a/../b", {}, "a prefix cannot"),
        ("s3://ml/a/./b", {}, "a prefix cannot"),
        ("s3://ml", {"AWS_ENDPOINT_URL": "http://a/?key=secret"}, "AWS_ENDPOINT_URL must be"),
        ("s3://ml/a\n", {}, "a prefix cannot"),
        ("s3://ml", {"AWS_REGION": "a.b/"}, "not a region"),
        ("s3://ml", {"AWS_ENDPOINT_URL": "store:9000"}, "AWS_ENDPOINT_URL must be"),
        ("gs://ml", {"STORAGE_EMULATOR_HOST": "id:secret@a"}, "STORAGE_EMULATOR_HOST must be"),
    ],
)
def test_a_wrong_location_is_rejected_without_its_password(url, environment, message):
    with pytest.raises(BadRequest, match=message) as caught:
        location_of(url, environment)
    assert "secret" not in str(caught.value)


@given(st.text("ab/.?%:@\n é"))
def test_any_url_is_rejected_or_kept_as_written(rest):
    try:
        location = location_of(f"s3://{rest}", {})
    except BadRequest:
        return
    assert location.url in (f"s3://{rest}", f"s3://{rest}/")


@pytest.mark.parametrize(
    ("scheme", "environment", "expected"),
    [
        ("s3", {**AWS, "AWS_SESSION_TOKEN": ""}, {KEY_ID: "id", SECRET_KEY: "secret"}),
        ("s3", {**AWS, "AWS_SESSION_TOKEN": "t"}, {KEY_ID: "id", SECRET_KEY: "secret", TOKEN: "t"}),
        ("gs", {**AWS, "GOOGLE_OAUTH_ACCESS_TOKEN": "t", "GOOGLE_APPLICATION_CREDENTIALS": "none"}, {TOKEN: "t"}),
    ],
)
def test_only_the_credentials_of_the_urls_provider_become_secrets(scheme, environment, expected):
    assert secrets_of(scheme, environment) == expected


@pytest.mark.parametrize(
    ("scheme", "environment"),
    [("s3", {"AWS_ACCESS_KEY_ID": "id"}), ("s3", {"AWS_SECRET_ACCESS_KEY": "s"}), ("gs", AWS)],
)
def test_missing_credentials_are_an_error(scheme, environment):
    with pytest.raises(BadRequest, match="-anonymous"):
        secrets_of(scheme, environment)


def test_a_credentials_file_must_have_a_service_account_key(tmp_path):
    path = tmp_path / "key.json"
    environment = {"GOOGLE_APPLICATION_CREDENTIALS": str(path)}
    with pytest.raises(BadRequest, match="cannot read"):
        secrets_of("gs", environment)
    for text in ("{", "[]", '{"type": "authorized_user"}'):
        path.write_text(text)
        with pytest.raises(BadRequest, match="not a service account key"):
            secrets_of("gs", environment)
    account = {"private_key": "a\nb", "private_key_id": "1", "client_email": "orch@ml.example"}
    path.write_text(json.dumps(account, indent=2))
    assert secrets_of("gs", environment) == {ACCOUNT: json.dumps(account)}


@pytest.mark.parametrize("missing", ["private_key", "private_key_id", "client_email"])
def test_a_service_account_key_needs_each_field(tmp_path, missing):
    account = dict.fromkeys({"private_key", "private_key_id", "client_email"} - {missing}, "a")
    (tmp_path / "key.json").write_text(json.dumps(account))
    with pytest.raises(BadRequest, match="not a service account key"):
        secrets_of("gs", {"GOOGLE_APPLICATION_CREDENTIALS": str(tmp_path / "key.json")})
