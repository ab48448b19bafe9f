"""The options of a bucket's client, and the errors of an index file and of a shared directory."""

import sqlite3
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from orch.common.run_data.bucket import Bucket, open_cloud
from orch.common.run_data.index_file import Damaged, IndexFile
from orch.common.run_data.shared_directory import SharedDirectory
from orch.core.run_data import index_objects
from orch.core.run_data.chunks import digest_of
from orch.core.run_data.protocol import BucketSettings
from orch.model.errors import StorageError, Unavailable
from orch.model.run_data.stored import Chunk
from tests.support.ports import free_port


@pytest.mark.parametrize("scheme", ["s3", "gs"])
@pytest.mark.parametrize("key", ["", '{"AccessKeyId": "id", "SecretAccessKey": "secret"}'])
def test_a_client_always_has_a_credential_and_signs_only_with_a_key(monkeypatch, scheme, key):
    """No real client is made, because a client without a credential would ask the cloud's metadata service."""
    for kind in ("S3Store", "GCSStore"):
        monkeypatch.setattr(f"obstore.store.{kind}", lambda _, **options: options)
    options = open_cloud(BucketSettings(url=f"{scheme}://ml/", key=key), read_timeout="1s")
    assert (options.get("skip_signature", False), options["prefix"]) == (not key, None)
    assert not (options.get("unsigned_payload") or options["client_options"]["allow_http"])
    if scheme == "s3":
        assert options["credential_provider"]()["secret_access_key"] == (key and "secret")
    else:
        assert (options["service_account_key"] if key else options["credential_provider"]()["token"]) == key


@pytest.mark.parametrize("key", ["{", "[]", '{"Other": 1}'])
def test_a_malformed_key_makes_the_bucket_unavailable(key):
    store = Bucket(BucketSettings(url="s3://ml", endpoint=f"http://127.0.0.1:{free_port()}", key=key))
    with pytest.raises(Unavailable, match="s3://ml failed"):
        store.get("name")
    assert store.room() == sys.maxsize


def test_an_index_file_keeps_a_segment_once_and_is_discarded_if_a_digest_differs(tmp_path):
    members = [Chunk(space="", digest=bytes([number]) * 32, size=1, incarnation="a") for number in range(3)]
    contents = {number: index_objects.encode(number, members) for number in (1, 2)}
    with closing(IndexFile(tmp_path)) as file:
        for wrong in (bytes(32), b"\xff" * 32):
            for added in (contents, {1: contents[1]}):
                file.add(added)
            assert [file.content(number, digest_of(contents[1])) for number in (1, 3)] == [contents[1], b""]
            with pytest.raises(Damaged):
                file.content(1, wrong)
            assert not file.ids and not list(tmp_path.iterdir())
    with pytest.raises(StorageError, match="stopping"):
        file.open()


def test_an_index_file_that_cannot_be_opened_is_not_discarded(tmp_path):
    (tmp_path / "index.sqlite").mkdir()
    (tmp_path / "file").touch()
    for directory, reason in ((tmp_path, "unable to open"), (tmp_path / "file", "exists")):
        with (
            closing(IndexFile(directory)) as file,
            pytest.raises(StorageError, match=f"cannot use the index .*{reason}"),
        ):
            file.open()


def test_a_failed_deletion_names_its_reason(tmp_path):
    (tmp_path / "loop").symlink_to("loop")
    with pytest.raises(StorageError, match=r"cannot delete run data .*: Too many levels of symbolic links$"):
        SharedDirectory(tmp_path).delete("loop/chunk")


def test_a_file_system_may_reject_owners_and_advice(tmp_path, monkeypatch):
    def reject(*_):
        raise PermissionError

    monkeypatch.setattr("orch.common.platform.users.give", reject)
    monkeypatch.setattr("orch.common.platform.disk.drop_cache", reject)
    SharedDirectory(tmp_path).put("space/chunk", b"1")
    assert (tmp_path / "space/chunk").read_bytes() == b"1"


def test_an_index_file_with_a_damaged_schema_is_discarded(tmp_path):
    with closing(sqlite3.connect(tmp_path / "index.sqlite")) as database:
        database.execute("CREATE TABLE keys (other)")
    with closing(IndexFile(tmp_path)) as file:
        with pytest.raises(Damaged, match="no such column"):
            file.find([bytes(32)], False)
        assert file.find([bytes(32)], False) == ({}, set())


def test_closing_an_index_file_interrupts_its_work_and_keeps_the_file(tmp_path, monkeypatch):
    file, is_running = IndexFile(tmp_path), threading.Event()
    file.open()
    file._database.set_progress_handler(is_running.set, 1000)
    lasting = (
        "WITH RECURSIVE n (i) AS (VALUES (:width) UNION ALL SELECT i + 1 FROM n WHERE i < 1e8) SELECT max(i) FROM n"
    )
    monkeypatch.setattr("orch.common.run_data.index_file._FIND", lasting)
    with ThreadPoolExecutor(1) as pool:
        search = pool.submit(file.find, [bytes(32)], False)
        assert is_running.wait(30)
        file.close()
        with pytest.raises(StorageError, match=r"cannot use the index .*interrupted"):
            search.result()
    assert (tmp_path / "index.sqlite").exists()
