"""The program of an import. The bucket on loopback has keys that local servers cannot store."""

import json
import os
import subprocess
import sys

import pytest

from orch.sdk.launch.imports import copy_objects as program
from orch.sdk.launch.imports.copy_objects import ImportFailed, Listed, Location
from tests.support.bucket import bucket as bucket
from tests.support.ports import free_port

KEY = {program.KEY_ID: "USER", program.SECRET_KEY: "secret"}


def location_in(bucket, key, scheme="s3"):
    return Location(scheme, "ml", key, bucket.options["archive.endpoint"], "us-east-1")


def tree_of(directory):
    """The files and the empty directories."""
    leaves = (path for path in directory.rglob("*") if path.is_file() or not any(path.iterdir()))
    return {path.relative_to(directory).as_posix(): path.read_bytes() if path.is_file() else None for path in leaves}


@pytest.mark.parametrize("scheme", ["s3", "gs"])
@pytest.mark.parametrize(
    ("key", "objects", "expected"),
    [
        ("", {"a": b"1", "d/b": b"22"}, {"a": b"1", "d/b": b"22"}),
        ("set", {"set/a": b"1", "set/empty": b"", "settings": b"2"}, {"a": b"1", "empty": b""}),
        ("set", {"set": b"", "set/": b"", "set/d/": b"", "set/d/a": b"1", "set/e/": b""}, {"d/a": b"1", "e": None}),
        ("d/set", {"d/set": b"1", "d/set/a": b"2"}, {"set": b"1"}),
        ("set/", {"set": b"1", "set/a": b"2"}, {"a": b"2"}),
        ("a%20b", {"a%20b/c d+é#?%41*": b"1"}, {"c d+é#?%41*": b"1"}),
    ],
)
def test_objects_replace_the_directory(bucket, tmp_path, scheme, key, objects, expected):
    bucket.objects.update(objects)
    (tmp_path / "of an earlier attempt").touch()
    program.copy_objects(location_in(bucket, key, scheme), {}, tmp_path)
    assert (tree_of(tmp_path), bucket.logins) == (expected, {""})


@pytest.mark.parametrize(
    ("objects", "message"),
    [
        ({"other/a": b"1"}, "s3://ml/set/ has no data"),
        ({"set/": b"", "set/a": b""}, "s3://ml/set/ has no data"),
        ({"set/../a": b"1"}, r"'set/\.\./a' is no file's path"),
        ({"set/a//b": b"1"}, "'set/a//b' is no file's path"),
        ({"set/a\tb": b"1"}, "is no file's path"),
        ({"set/a": b"1", "set/a/b/c": b"2"}, "'set/a' is both an object and a directory"),
        ({"set/a": b"1", "set/a/": b""}, "'set/a' is both an object and a directory"),
        ({"set/a/": b"1"}, "ends with a slash"),
        ({"set/" + "x" * 300: b"1"}, "cannot write .* too long"),
    ],
)
def test_objects_that_are_no_tree_are_named(bucket, tmp_path, objects, message):
    bucket.objects.update(objects)
    with pytest.raises(ImportFailed, match=message):
        program.copy_objects(location_in(bucket, "set/"), KEY, tmp_path / "files")
    assert [path.name for path in tmp_path.iterdir()] == ["files"]


@pytest.mark.parametrize("key", ["other/a", "set/../a"])
def test_a_listed_key_cannot_lead_out_of_the_directory(key):
    with pytest.raises(ImportFailed, match="no file's path"):
        program.plan_files("set/", [Listed(key, 1, None)])


@pytest.mark.parametrize("lacks", ["", "conditions"])
@pytest.mark.parametrize(
    ("before", "after", "message"), [(b"1", b"2", "changed"), (b"1", None, "was deleted"), (b"", None, "was deleted")]
)
def test_an_object_that_changes_after_the_listing_is_named(bucket, tmp_path, lacks, before, after, message):
    bucket.lacks = {lacks}
    bucket.objects["a"] = before
    store = program.open_bucket(location_in(bucket, ""), KEY)
    files = program.plan_files(*program.find_objects(store, ""))
    bucket.objects = {} if after is None else {"a": after}
    with pytest.raises(ImportFailed, match=f"'a' {message} during the import"):
        program.Copier(store, files, tmp_path).run()


@pytest.mark.parametrize(
    ("listed", "size", "e_tag", "expected"),
    [("a", 1, '"a"', True), (None, 1, "a", True), ("a", 1, None, True), ("a", 1, "b", False), ("a", 2, "a", False)],
)
def test_a_response_is_compared_with_the_listing(listed, size, e_tag, expected):
    assert program.is_same_object(Listed("key", 1, listed), size, e_tag) == expected


def test_objects_must_fit_the_disk():
    location = Location("s3", "ml", "")
    program.check_size(location, 5 << 29, 5 << 29)
    with pytest.raises(ImportFailed, match=r"have 2560 MiB, and this node has 1024 MiB free: .* -disk 3GiB"):
        program.check_size(location, 5 << 29, 1 << 30)


@pytest.mark.parametrize(
    ("status", "code", "secrets", "message"),
    [
        (403, "InvalidAccessKeyId", KEY, r"access to s3://ml/set was denied \(InvalidAccessKeyId\)"),
        (403, "AccessDenied", {}, "is not public.*omit -anonymous"),
        (301, "PermanentRedirect", KEY, "not in the region us-east-1: set AWS_REGION"),
        (400, "AuthorizationHeaderMalformed", KEY, "set AWS_REGION"),
        (404, "NoSuchBucket", KEY, "there is no bucket ml at http://127.0.0.1"),
        (400, "ExpiredToken", KEY, r"status 400 \(ExpiredToken\)"),
    ],
)
def test_a_rejection_is_explained(bucket, tmp_path, monkeypatch, status, code, secrets, message):
    for method in ("do_GET", "do_HEAD"):
        body = f"<Error><Code>{code}</Code></Error>".encode()
        monkeypatch.setattr(bucket.RequestHandlerClass, method, lambda handler, body=body: handler.reply(status, body))
    with pytest.raises(ImportFailed, match=message):
        program.copy_objects(location_in(bucket, "set"), secrets, tmp_path)


@pytest.mark.parametrize(
    ("scheme", "secrets", "login"),
    [("s3", KEY, "AWS4-HMAC-SHA256 Credential=USER"), ("gs", {program.TOKEN: "t"}, "Bearer t"), ("s3", {}, "")],
)
def test_the_program_uses_its_secrets_and_not_the_nodes_settings(bucket, tmp_path, scheme, secrets, login):
    bucket.objects["a"] = b"1"
    node = {"AWS_ACCESS_KEY_ID": "NODE", "AWS_ENDPOINT_URL_S3": f"http://127.0.0.1:{free_port()}"}
    command = [sys.executable, "-I", program.__file__, json.dumps(location_in(bucket, "", scheme))]
    subprocess.run(command, cwd=tmp_path, env={**os.environ, **node, **secrets}, check=True)
    assert (tree_of(tmp_path), bucket.logins) == ({"files/a": b"1"}, {login})


@pytest.mark.parametrize("scheme", ["s3", "gs"])
def test_an_anonymous_client_has_an_empty_credential(monkeypatch, scheme):
    """No real client is made, because a client without a credential would ask the cloud's metadata service."""
    for kind in ("S3Store", "GCSStore"):
        monkeypatch.setattr(f"obstore.store.{kind}", lambda _, **options: options)
    options = program.open_bucket(Location(scheme, "ml", ""), {})
    assert options["skip_signature"] and not any(options["credential_provider"]().values())
    assert not options["client_options"]["allow_http"]
