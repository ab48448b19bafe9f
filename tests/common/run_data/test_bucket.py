"""The rules that a bucket on loopback and a shared directory have in common."""

import pytest
from msgspec.structs import replace

from orch.common.run_data.bucket import Bucket, failure_reason, read_key
from orch.core.run_data.protocol import BucketSettings
from orch.model.errors import Unavailable
from tests.support.bucket import bucket  # noqa: F401

NAME = "1-a/00/x"


@pytest.fixture(params=["s3", "directory"])
def store(request, tmp_path):
    if request.param == "directory":
        return Bucket(BucketSettings(url=str(tmp_path), owner="b"))
    endpoint = request.getfixturevalue("bucket").options["archive.endpoint"]
    return Bucket(BucketSettings(url="s3://ml/prod", endpoint=endpoint, region="us-east-1", owner="b"))


def test_an_object_is_absent_only_in_a_store_with_the_marker(store):
    for read in (store.get, store.view, lambda name: store.page(name, 9)):
        with pytest.raises(Unavailable, match="lacks its file"):
            read(NAME)
    store.claim()
    for content in (b"2", b"1", b"", b"3"):
        store.put(NAME, content)
        assert (store.has(NAME), store.get(NAME), store.view(NAME)) == (bool(content), content, content)
    assert {one.name for one in store.page("", 9)} == {NAME, "orch-run-data"}
    store.delete(NAME)
    assert (store.has(NAME), store.get(NAME), store.view(NAME)) == (False, b"", b"")


def test_another_cluster_only_reads_and_a_node_of_release_0_4_still_writes(store):
    store.claim()
    Bucket(replace(store.settings, owner="")).put(NAME, b"1")
    for owner in "ac":
        other = Bucket(replace(store.settings, owner=owner))
        with pytest.raises(Unavailable, match="belongs to cluster b"):
            other.delete(NAME)
        assert other.get(NAME) == b"1"


@pytest.mark.parametrize("content", ["", "{}", "[1]", "secret"])
def test_a_key_is_a_json_object(content, tmp_path):
    (tmp_path / "key").write_text(content)
    with pytest.raises(ValueError, match="option must be a JSON object"):
        read_key(str(tmp_path / "key"), "option")


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (KeyError("AccessKeyId"), "option has no 'AccessKeyId'"),
        (OSError("status code: 403 <Code>Denied</Code>"), "status 403 (Denied)"),
        (OSError("status code: 500"), "status 500"),
        (OSError("GET http://127.0.0.1/?secret timed out\ndetails"), "GET <url> timed out"),
    ],
)
def test_a_failure_is_described_without_its_url(error, reason):
    assert failure_reason(error, "option") == reason


def test_a_named_cluster_writes_to_a_store_of_release_0_4(tmp_path):
    (tmp_path / "orch-run-data").write_bytes(b"Run data of an orch cluster.\n")
    Bucket(BucketSettings(url=str(tmp_path), owner="b")).put(NAME, b"1")
    assert (tmp_path / NAME).read_bytes() == b"1"


def test_no_object_is_written_without_the_marker_or_for_another_cluster(store):
    with pytest.raises(Unavailable, match="lacks its file"):
        store.put(NAME, b"1")
    Bucket(replace(store.settings, owner="a")).claim()
    with pytest.raises(Unavailable, match="belongs to cluster a"):
        store.put(NAME, b"1")
    assert not store.has(NAME)
