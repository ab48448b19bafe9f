"""Checksums and conditions of the writes to the run data's store and to the archive. All buckets are on loopback."""

import asyncio
import errno
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from orch.common.run_data.bucket import Bucket, is_in_order
from orch.common.run_data.bucket_writes import may_be_unsupported
from orch.common.storage.archive import Archive
from orch.core.run_data import marker
from orch.core.run_data.protocol import BucketSettings
from orch.model.errors import SystemFailure, Unavailable
from orch.server.run_data.owner_rule import confirm_owner
from tests.support.bucket import bucket as bucket
from tests.support.seaweedfs import BUCKET, seaweedfs


def settings_of(bucket, scheme="s3"):
    endpoint = bucket.options["archive.endpoint"]
    return BucketSettings(url=f"{scheme}://ml", endpoint=endpoint, region="us-east-1", owner="first")


@pytest.fixture(params=["run data in s3", "run data in gs", "archive in s3", "archive in gs"])
def write(request, bucket):
    """Writes an object through one client."""
    user, _, scheme = request.param.partition(" in ")
    if user == "archive":
        archive = Archive({"archive.url": f"{scheme}://ml", **bucket.options})
        return lambda name, content: asyncio.run(archive.put(name, content))
    bucket.objects[marker.NAME] = marker.encode("first")
    return Bucket(settings_of(bucket, scheme)).put


def test_a_damaged_write_is_rejected_and_is_not_repeated_without_its_checksum(bucket, write):
    write("intact", b"1")
    bucket.damages = True
    with pytest.raises(SystemFailure, match="BadDigest"):
        write("damaged", b"2")
    assert (bucket.objects["intact"], "damaged" in bucket.objects) == (b"1", False)
    assert list(map(bool, bucket.checksums)) == [True, True]


def test_a_store_without_checksums_is_asked_once_and_again_after_a_failure(bucket, write, monkeypatch):
    bucket.lacks = {"checksums"}
    write("a", b"1")
    write("b", b"2")
    assert (bucket.objects["a"], bucket.objects["b"]) == (b"1", b"2")
    bucket.lacks = set()
    with monkeypatch.context() as patch, pytest.raises(SystemFailure, match="status 400"):
        patch.setattr(bucket.RequestHandlerClass, "put", lambda handler, *_: handler.reply(400))
        write("c", b"3")
    write("c", b"3")
    assert list(map(bool, bucket.checksums)) == [True, False, False, True]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("status code: 400 <Code>InvalidArgument</Code>", True),
        ("status code: 403 <Code>SignatureDoesNotMatch</Code>", True),
        ("status code: 501", True),
        ("status code: 400 <Code>BadDigest</Code>", False),
        ("status code: 400 <Code>XAmzContentChecksumMismatch</Code>", False),
        ("status code: 503", False),
        ("connection refused", False),
    ],
)
def test_only_a_rejection_may_mean_a_missing_feature(text, expected):
    assert may_be_unsupported(text) == expected


def owners_after_two_claims(settings):
    stores = [Bucket(replace(settings, owner=owner)) for owner in ("first", "second")]
    for store in stores:
        store.claim_unless_owned()
    return {store.owner() for store in stores}


@pytest.mark.parametrize("scheme", ["s3", "gs"])
@pytest.mark.parametrize(("lacks", "owner"), [("", "first"), ("checksums", "first"), ("conditions", "second")])
def test_the_first_claim_of_a_bucket_stays(bucket, scheme, lacks, owner):
    bucket.lacks = {lacks}
    assert owners_after_two_claims(settings_of(bucket, scheme)) == {owner}


def test_a_damaged_claim_is_not_repeated_without_its_condition(bucket):
    bucket.damages = True
    with pytest.raises(Unavailable, match="BadDigest"):
        Bucket(settings_of(bucket)).claim_unless_owned()
    assert len(bucket.checksums) == 1


@pytest.mark.parametrize("has_links", [True, False])
def test_the_first_claim_of_a_directory_stays(tmp_path, monkeypatch, has_links):
    def deny(*_):
        raise OSError(errno.EPERM, "no hard links")

    if not has_links:
        monkeypatch.setattr("os.link", deny)
    assert owners_after_two_claims(BucketSettings(url=str(tmp_path))) == {"first"}
    assert [path.name for path in tmp_path.iterdir()] == [marker.NAME]


@pytest.mark.parametrize("url", ["s3://ml", "gs://ml", "directory"])
async def test_the_archive_keeps_an_object_on_request(bucket, tmp_path, url):
    archive = Archive({"archive.url": url if "://" in url else str(tmp_path), **bucket.options})
    for content in (b"first", b"second"):
        await archive.put("cluster/owner", content, overwrites=False)
    assert await archive.get("cluster/owner") == b"first"
    await archive.put("cluster/owner", b"third")
    assert await archive.get("cluster/owner") == b"third"


@pytest.mark.parametrize(("appears", "owner"), [(None, "first"), (b"", "first"), (marker.encode("rival"), "rival")])
async def test_a_cluster_yields_to_a_marker_that_appears_before_its_claim(bucket, appears, owner):
    objects = Bucket(settings_of(bucket))

    def claim_late():
        if appears is not None:
            bucket.objects[marker.NAME] = appears
        objects.claim_unless_owned()

    store = SimpleNamespace(
        owner=lambda: asyncio.to_thread(objects.owner),
        has_unmarked_data=lambda: asyncio.sleep(0, False),
        expects_marker=lambda: False,
        claim=lambda: asyncio.to_thread(objects.claim),
        claim_unless_owned=lambda: asyncio.to_thread(claim_late),
        rejection=lambda found: marker.rejection("s3://ml", found, "first"),
    )
    confirming = confirm_owner(store, lambda: asyncio.sleep(0), will_write=True)
    if owner == "first":
        assert await confirming
    else:
        with pytest.raises(Unavailable, match="belongs to cluster rival"):
            await confirming
    assert objects.owner() == owner


@pytest.mark.parametrize(
    ("names", "expected"),
    [([], True), (["a/1", "a/2", "b/1"], True), (["a/1", "a-b/1"], True), (["a/2", "a/1"], False)],
)
def test_a_listing_ascends_within_each_directory(names, expected):
    assert is_in_order(names) == expected


def test_an_unsorted_listing_is_an_error(bucket):
    bucket.lacks = {"order"}
    bucket.objects.update({"a/2": b"x", "a/1": b"x"})
    with pytest.raises(Unavailable, match="does not list its objects by name"):
        Bucket(settings_of(bucket)).page("", 9)


@pytest.mark.extended
def test_seaweedfs_takes_checksums_and_conditions(tmp_path):
    with seaweedfs(tmp_path / "s3") as s3:
        key = s3.key_file.read_text()
        settings = BucketSettings(url=f"s3://{BUCKET}/orch", endpoint=s3.endpoint, region="us-east-1", key=key)
        assert owners_after_two_claims(settings) == {"first"}
        store = Bucket(settings)
        store.put("chunk", bytes(5 << 20))
        assert (store.get("chunk"), store._writer._sends_checksums) == (bytes(5 << 20), True)


def test_a_miswritten_object_is_written_again_and_an_intact_object_is_not(bucket):
    writes = []

    class Objects(dict):
        def __setitem__(self, name, content):
            super().__setitem__(name, content if writes else b"damaged")
            writes.append(name)

    bucket.objects = Objects({marker.NAME: marker.encode("first")})
    for _ in range(2):
        Bucket(settings_of(bucket)).put("chunk", b"1")
    assert (writes, bucket.objects["chunk"]) == (["chunk"] * 2, b"1")
