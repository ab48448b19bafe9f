"""The program of an import. The bucket on loopback has keys that local servers cannot store."""

import asyncio
import gzip
import json
import os
import re
import subprocess
import sys
from contextlib import nullcontext
from datetime import timedelta
from types import SimpleNamespace
from unittest import mock

import pytest

from orch.sdk.launch.imports import copier, listing
from orch.sdk.launch.imports import copy_objects as program
from orch.sdk.launch.imports.copy_objects import Location
from orch.sdk.launch.imports.listing import ImportFailed, Listed
from orch.sdk.launch.imports.progress import Progress
from tests.support.bucket import bucket as bucket
from tests.support.cases import cases
from tests.support.ports import free_port
from tests.support.wait import wait_until

KEY = {program.KEY_ID: "USER", program.SECRET_KEY: "secret"}


def location_in(bucket, key, scheme="s3"):
    return Location(scheme, "ml", key, bucket.options["archive.endpoint"], "us-east-1")


def copy(store, files, root):
    progress = Progress(root)
    progress.resume(files)
    asyncio.run(copier.Copier(store, progress, decodes=False).run(files))


def tree_of(root):
    """The imported files and empty directories."""
    directory = root / "files"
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
    (tmp_path / "files/a").mkdir(parents=True)
    (tmp_path / "files/a/of an earlier attempt").touch()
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
        program.copy_objects(location_in(bucket, "set/"), KEY, tmp_path / "run")
    assert {path.name for path in tmp_path.iterdir()} <= {"run"} and not tree_of(tmp_path / "run")


@pytest.mark.parametrize("key", ["other/a", "set/../a"])
def test_a_listed_key_cannot_lead_out_of_the_directory(key):
    with pytest.raises(ImportFailed, match="no file's path"):
        listing.plan_files("set/", [Listed(key, 1, None)])


@pytest.mark.parametrize("lacks", ["", "conditions"])
@pytest.mark.parametrize(
    ("before", "after", "message"), [(b"1", b"2", "changed"), (b"1", None, "was deleted"), (b"", None, "was deleted")]
)
def test_an_object_that_changes_after_the_listing_is_named(bucket, tmp_path, lacks, before, after, message):
    bucket.lacks = {lacks}
    bucket.objects["a"] = before
    store = program.open_source(location_in(bucket, ""), KEY, program.QUICK)
    files = listing.plan_files(*listing.find_objects(store, ""))
    bucket.objects = {} if after is None else {"a": after}
    with pytest.raises(ImportFailed, match=f"'a' {message} during the import"):
        copy(store, files, tmp_path)


@pytest.mark.parametrize(
    ("listed", "size", "e_tag", "expected"),
    [("a", 1, '"a"', True), (None, 1, "a", True), ("a", 1, None, True), ("a", 1, "b", False), ("a", 2, "a", False)],
)
def test_a_response_is_compared_with_the_listing(listed, size, e_tag, expected):
    assert listing.is_same_object(Listed("key", 1, listed), size, e_tag) == expected


def test_objects_must_fit_the_disk():
    program.check_size(5 << 29, 1 << 30, 1 << 30)
    with pytest.raises(ImportFailed, match=r"need 2048 MiB, and this node has 1024 MiB free: .* -disk 3GiB"):
        program.check_size(5 << 29, 2 << 30, 1 << 30)


@pytest.mark.parametrize(
    ("status", "code", "secrets", "message"),
    [
        (403, "InvalidAccessKeyId", KEY, r"access to s3://ml/set was denied \(InvalidAccessKeyId\)"),
        (403, "AccessDenied", {}, "is not public.*omit -anonymous"),
        (301, "PermanentRedirect", KEY, "not in the region us-east-1: set AWS_REGION"),
        (400, "AuthorizationHeaderMalformed", KEY, "set AWS_REGION"),
        (404, "NoSuchBucket", KEY, "there is no bucket ml at http://127.0.0.1"),
        (400, "ExpiredToken", KEY, "have expired: renew them"),
        (400, "InvalidRequest", KEY, r"status 400 \(InvalidRequest\)"),
        (400, "PathStyleRequestNotAllowed", KEY, "set AWS_VIRTUAL_HOSTED_STYLE_REQUEST=true"),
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
    command = [sys.executable, "-I", "-m", program.__name__, json.dumps(location_in(bucket, "", scheme))]
    subprocess.run(command, cwd=tmp_path, env={**os.environ, **node, **secrets}, check=True)
    assert (tree_of(tmp_path), bucket.logins) == ({"a": b"1"}, {login})


@pytest.mark.parametrize("scheme", ["s3", "gs"])
def test_an_anonymous_client_has_an_empty_credential(monkeypatch, scheme):
    """No real client is made, because a client without a credential would ask the cloud's metadata service."""
    for kind in ("S3Store", "GCSStore"):
        monkeypatch.setattr(f"obstore.store.{kind}", lambda _, **options: options)
    options = program.open_source(Location(scheme, "ml", ""), {}, program.QUICK)
    assert options["skip_signature"] and not any(options["credential_provider"]().values())
    assert not options["client_options"]["allow_http"]


@pytest.fixture
def options_of(monkeypatch):
    """The options of a client, which is not made."""
    for kind in ("S3Store", "GCSStore"):
        monkeypatch.setattr(f"obstore.store.{kind}", lambda _, **options: options)
    return lambda scheme, secrets: program.open_source(Location(scheme, "ml", "", region="eu-1"), secrets, {})


def test_a_client_of_s3_has_the_region_and_the_whole_login(options_of):
    options = options_of("s3", {**KEY, program.TOKEN: "t"})
    login = {"access_key_id": "USER", "secret_access_key": "secret", "token": "t", "expires_at": None}
    assert (options["region"], options["credential_provider"]()) == ("eu-1", login)
    assert "aws_endpoint_url_s3" not in options and "skip_signature" not in options


def test_a_client_of_gcs_has_the_account_and_gets_objects_as_they_are_stored(options_of):
    options = options_of("gs", {program.ACCOUNT: "{}"})
    assert (options["service_account_key"], "credential_provider" in options) == ("{}", False)
    assert options["client_options"]["default_headers"] == {"Accept-Encoding": "gzip"}


@pytest.mark.parametrize("status", [400, 401, 403])
def test_a_prefix_is_listed_although_its_own_key_may_not_be_read(bucket, tmp_path, monkeypatch, status):
    bucket.objects["set/a"] = b"1"
    monkeypatch.setattr(bucket.RequestHandlerClass, "do_HEAD", lambda handler: handler.reply(status))
    program.copy_objects(location_in(bucket, "set"), KEY, tmp_path)
    assert tree_of(tmp_path) == {"a": b"1"}


def test_another_failure_does_not_turn_an_object_into_a_prefix(bucket, tmp_path, monkeypatch):
    bucket.objects |= {"set": b"1", "set/a": b"2"}
    monkeypatch.setattr(bucket.RequestHandlerClass, "do_HEAD", lambda handler: handler.reply(405))
    with pytest.raises(ImportFailed, match="status 405"):
        program.copy_objects(location_in(bucket, "set"), KEY, tmp_path)


@pytest.mark.parametrize("sizes", [(0, 0), (0, 1), (1, 0)])
def test_a_key_may_be_listed_twice_only_without_content(sizes):
    objects = [Listed("a", size, None) for size in sizes]
    with pytest.raises(ImportFailed, match="both an object and a directory") if any(sizes) else nullcontext():
        assert list(listing.plan_files("", objects)) == ["a"]


def test_nothing_is_downloaded_to_a_disk_that_is_too_full(bucket, tmp_path, monkeypatch):
    bucket.objects |= {"a": b"1", "b": b"2"}
    monkeypatch.setattr(program.shutil, "disk_usage", lambda _: SimpleNamespace(total=9, used=8, free=1))
    with pytest.raises(ImportFailed, match="ask for a larger node"):
        program.copy_objects(location_in(bucket, ""), KEY, tmp_path)
    assert tree_of(tmp_path) == {}


def test_no_file_is_overwritten_and_no_download_starts_after_a_failure(bucket, tmp_path, monkeypatch):
    """A file system may take two keys for one name. The listing has no ETags."""
    monkeypatch.setattr(copier, "REQUESTS", 1)
    bucket.objects |= {"a": b"1", "b": b"2", "c": b"3"}
    progress = Progress(tmp_path)
    progress.resume({})
    (progress.files / "b").write_bytes(b"of the key B")
    store = program.open_source(location_in(bucket, ""), KEY, program.QUICK)
    with pytest.raises(FileExistsError):
        asyncio.run(copier.Copier(store, progress, decodes=False).run({key: Listed(key, 1, None) for key in "abc"}))
    assert tree_of(tmp_path) == {"a": b"1", "b": b"of the key B"}


def test_an_import_outlasts_throttling(bucket, tmp_path, monkeypatch):
    """The pauses are shortened. Their real lower bound shows that the retries would last for minutes."""
    assert program.PATIENT["max_retries"] * program.PATIENT["backoff"]["init_backoff"] > timedelta(minutes=5)
    pause = timedelta(milliseconds=1)
    monkeypatch.setitem(program.PATIENT, "backoff", {"init_backoff": pause, "max_backoff": 2 * pause, "base": 2})
    rejections = [(503, "SlowDown"), (429, "TooManyRequests")] * 20
    bucket.objects["a"] = b"1"
    bucket.rejection = lambda key, start: rejections.pop() if rejections else None
    program.copy_objects(location_in(bucket, ""), KEY, tmp_path)
    assert (tree_of(tmp_path), rejections) == ({"a": b"1"}, [])


def test_a_wrong_endpoint_fails_without_the_long_retries(tmp_path):
    with pytest.raises(ImportFailed, match="the node cannot read s3://ml/"):
        program.copy_objects(Location("s3", "ml", "", f"http://127.0.0.1:{free_port()}", "eu-1"), KEY, tmp_path)


@pytest.mark.parametrize("scheme", ["s3", "gs"])
def test_a_large_object_is_read_in_ranges(bucket, tmp_path, monkeypatch, scheme):
    monkeypatch.setattr(copier, "RANGE_BYTES", 4)
    bucket.objects |= {"large": b"0123456789", "small": b"0123"}
    program.copy_objects(location_in(bucket, "", scheme), {}, tmp_path)
    assert tree_of(tmp_path) == bucket.objects
    assert set(bucket.reads) == {("large", 0), ("large", 4), ("large", 8), "small"}


@pytest.mark.parametrize("range_bytes", [4, 1000])
def test_only_gcs_decodes_gzip(bucket, tmp_path, monkeypatch, range_bytes):
    table = gzip.compress(b"a,b\n")
    bucket.objects |= {"train.csv": table, "train.csv.gz": table}
    bucket.zipped = {"train.csv"}
    program.copy_objects(location_in(bucket, "", "s3"), {}, tmp_path / "s3")
    assert tree_of(tmp_path / "s3") == bucket.objects
    monkeypatch.setattr(copier, "RANGE_BYTES", range_bytes)
    program.copy_objects(location_in(bucket, "", "gs"), {}, tmp_path / "gs")
    assert tree_of(tmp_path / "gs") == {"train.csv": b"a,b\n", "train.csv.gz": table}


@pytest.mark.parametrize("content", [b"plain", gzip.compress(b"a,b\n")[:-4]])
def test_an_object_with_a_wrong_encoding_is_named(bucket, tmp_path, content):
    bucket.objects["a"], bucket.zipped = content, {"a"}
    with pytest.raises(ImportFailed, match="'a' has the encoding gzip, but cannot be decompressed"):
        program.copy_objects(location_in(bucket, "", "gs"), {}, tmp_path)
    assert tree_of(tmp_path) == {}


@pytest.fixture
def interrupted(bucket, tmp_path, monkeypatch):
    """An import whose token has expired after the objects `a` to `c`, and two ranges of `large`."""
    monkeypatch.setattr(copier, "REQUESTS", 1)
    monkeypatch.setattr(copier, "RANGE_BYTES", 4)
    bucket.objects |= {"a": b"1", "b": b"2", "c": b"3", "large": b"0123456789", "z": b"4"}
    bucket.rejection = lambda key, start: (400, "ExpiredToken") if start == 8 else None
    with pytest.raises(ImportFailed, match="have expired"):
        program.copy_objects(location_in(bucket, ""), KEY, tmp_path)
    assert tree_of(tmp_path) == {"a": b"1", "b": b"2", "c": b"3"}
    bucket.rejection = lambda key, start: None
    bucket.reads.clear()


def test_an_import_continues_where_it_stopped(bucket, tmp_path, interrupted):
    program.copy_objects(location_in(bucket, ""), KEY, tmp_path)
    assert (tree_of(tmp_path), bucket.reads) == (bucket.objects, [("large", 8), "z"])
    assert [path.name for path in (tmp_path / "progress").iterdir()] == ["finished.log"]


def test_a_continued_import_follows_the_buckets_changes(bucket, tmp_path, interrupted):
    bucket.objects |= {"a": b"9", "large": b"9876543210"}
    del bucket.objects["b"]
    program.copy_objects(location_in(bucket, ""), KEY, tmp_path)
    assert tree_of(tmp_path) == bucket.objects
    assert bucket.reads == ["a", ("large", 0), ("large", 4), ("large", 8), "z"]
    assert [path.name for path in (tmp_path / "progress").iterdir()] == ["finished.log"]


def test_a_file_that_differs_from_the_journal_is_downloaded_again(bucket, tmp_path, interrupted):
    """The node may store the journal and the files at different moments."""
    (tmp_path / "files/a").unlink()
    os.utime(tmp_path / "files/b", ns=(1, 1))
    journal = tmp_path / "progress/finished.log"
    journal.write_bytes(journal.read_bytes()[:-1])
    program.copy_objects(location_in(bucket, ""), KEY, tmp_path)
    assert (tree_of(tmp_path), bucket.reads[:3]) == (bucket.objects, ["a", "b", "c"])


def test_ranges_after_a_gap_are_not_kept(bucket, tmp_path, monkeypatch):
    """The first range fails once the last has been served."""
    monkeypatch.setattr(copier, "RANGE_BYTES", 4)
    bucket.objects["large"] = b"0123456789"

    def reject_the_first(key, start):
        if start == 0:
            wait_until(lambda: any(draft.stat().st_size == 10 for draft in (tmp_path / "drafts").iterdir()))
            return 400, "ExpiredToken"
        return None

    bucket.rejection = reject_the_first
    with pytest.raises(ImportFailed, match="have expired"):
        program.copy_objects(location_in(bucket, ""), KEY, tmp_path)
    bucket.rejection = lambda key, start: None
    program.copy_objects(location_in(bucket, ""), KEY, tmp_path)
    assert tree_of(tmp_path) == bucket.objects


@cases(
    "error, message",
    denial_without_a_status=(type("PermissionDeniedError", (Exception,), {})("no"), "was denied"),
    login_that_is_rejected=(type("UnauthenticatedError", (Exception,), {})("no"), "was denied"),
    status_of_a_login=(Exception("status code: 401"), "was denied"),
    missing_bucket=(Exception("status code: 404"), "there is no bucket ml at the provider"),
    lost_connection=(Exception("connection refused\nDebug source"), "cannot read s3://ml/set: connection refused$"),
)
def test_explanation_of_a(error, message):
    assert re.search(message, program.explain(error, Location("s3", "ml", "set"), is_anonymous=False))


def test_the_program_gets_only_its_own_secrets_and_exits_with_the_reason(monkeypatch):
    def fail(location, secrets, directory):
        raise ImportFailed(json.dumps([location.url, secrets, sorted(os.environ), str(directory)]))

    own = {**KEY, program.TOKEN: "t", program.ACCOUNT: "{}"}
    monkeypatch.setattr(program, "copy_objects", fail)
    monkeypatch.setattr(sys, "argv", ["program", '["gs", "ml", "set"]'])
    variables = {**own, "AWS_REGION": "node", "GOOGLE_SERVICE_ACCOUNT": "node", "HTTPS_PROXY": "kept"}
    with mock.patch.dict(os.environ, variables, clear=True), pytest.raises(SystemExit) as caught:
        program.main()
    assert caught.value.code == program.ERROR + json.dumps(["gs://ml/set", own, ["HTTPS_PROXY", *sorted(own)], "."])


def test_an_error_of_the_store_is_not_blamed_on_the_disk(bucket, tmp_path, monkeypatch):
    """obstore raises Python's FileNotFoundError too, but without a number."""
    monkeypatch.setattr(program, "find_objects", mock.Mock(side_effect=FileNotFoundError("status code: 404")))
    with pytest.raises(ImportFailed, match="there is no bucket ml"):
        program.copy_objects(location_in(bucket, ""), KEY, tmp_path)
