"""A member imports buckets on loopback."""

import json
import os

import pytest

from orch.common.run_data.bucket import open_cloud
from orch.core.run_data.protocol import BucketSettings
from orch.model.errors import BadRequest, OrchError
from tests.named_data.teams import Team
from tests.support.bucket import bucket as bucket
from tests.support.fake_gcs import fake_gcs
from tests.support.history import world_of
from tests.support.seaweedfs import BUCKET, KEY_ID, seaweedfs

SECRET = "never-in-the-job"
FILES = {"a b%20+é.txt": b"odd", "d/large": os.urandom(9 << 20), "d/empty": b""}


@pytest.fixture(autouse=True)
def _without_the_hosts_credentials(monkeypatch):
    for name in list(os.environ):
        if name.startswith(("AWS_", "GOOGLE_", "STORAGE_EMULATOR")):
            monkeypatch.delenv(name)


def log_in(monkeypatch, endpoint, key_id="USER", secret=SECRET):
    variables = {"AWS_ENDPOINT_URL": endpoint, "AWS_ACCESS_KEY_ID": key_id, "AWS_SECRET_ACCESS_KEY": secret}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)


def test_a_run_imports_a_prefix_and_adds_an_object_to_a_base(team, bucket, monkeypatch, caplog):
    log_in(monkeypatch, bucket.options["archive.endpoint"])
    bucket.objects.update({"set/${a}/b": b"1", "more/c": b"22"})
    version = team.data.put("corpus", "s3://ml/set/${a}", disk="400MiB")
    job = team.cluster.job(version.job_id).describe()
    assert job["TaskGroups"][0]["EphemeralDisk"]["SizeMB"] == 400 and SECRET not in json.dumps(job)
    assert (team.read("corpus@1"), bucket.logins) == ({"b": b"1"}, {"AWS4-HMAC-SHA256 Credential=USER"})
    assert "Downloading 1 object(s)" in caplog.text

    bucket.logins.clear()
    added = team.data.put("corpus", "s3://ml/more/c", base="corpus", anonymous=True)
    assert (added.ref, added.inputs, bucket.logins) == ("corpus@2", ("corpus@1",), {""})
    assert team.read("corpus") == {"b": b"1", "c": b"22"}
    with pytest.raises(OrchError, match=r"^s3://ml/none has no data: .*\(run import-\w+-\w+\)$"):
        team.data.put("corpus", "s3://ml/none")
    assert team.data.show("corpus").version_count == 2


def test_a_second_put_continues_an_import_whose_token_has_expired(team, bucket, monkeypatch):
    log_in(monkeypatch, bucket.options["archive.endpoint"])
    bucket.objects.update({f"set/{number:03}": b"%d" % number for number in range(100)})
    bucket.rejection = lambda key, start: (400, "ExpiredToken") if len(bucket.reads) >= 80 else None
    with pytest.raises(OrchError, match="have expired: renew them"):
        team.data.put("corpus", "s3://ml/set/")
    bucket.reads.clear()
    assert team.data.put("corpus", "s3://ml/set/").ref == "corpus@1"
    assert team.read("corpus") == {f"{number:03}": b"%d" % number for number in range(100)}
    assert len(bucket.reads) <= 20 + 16, "the unread objects, and those whose downloads were in progress"


def test_a_wrong_request_starts_no_run(team):
    with pytest.raises(BadRequest, match="needs AWS_ACCESS_KEY_ID"):
        team.data.put("corpus", "s3://ml/set")
    for keywords in ({"anonymous": True}, {"disk": "1GiB"}):
        with pytest.raises(BadRequest, match="only to an import"):
            team.data.put("corpus", team.write({"a": "1"}), **keywords)
    assert not team.cluster.jobs()


@pytest.mark.slow
def test_an_anonymous_import_sends_no_login(tmp_path, bucket, monkeypatch):
    log_in(monkeypatch, bucket.options["archive.endpoint"])
    bucket.objects["a"] = b"1"
    with world_of(tmp_path / "cluster", {"acl_enabled": "true"}) as world:
        team = Team(world, tmp_path)
        assert "corpus@1" in team.cli("data", "put", "-anonymous", "-disk", "400MiB", "corpus", "s3://ml")
        (job,) = team.cluster.jobs()
        assert (job.describe()["TaskGroups"][0]["EphemeralDisk"]["SizeMB"], bucket.logins) == (400, {""})


@pytest.mark.extended
def test_an_import_from_seaweedfs(team, tmp_path, monkeypatch):
    files = {**FILES, **{f"many/{number}": b"%d" % number for number in range(1100)}}  # more than a page
    with seaweedfs(tmp_path / "s3") as s3:
        settings = BucketSettings(
            url=f"s3://{BUCKET}/set", endpoint=s3.endpoint, region="us-east-1", key=s3.key_file.read_text()
        )
        store = open_cloud(settings, read_timeout="60s")
        for name, content in files.items():
            store.put(name, content)
        log_in(monkeypatch, s3.endpoint, KEY_ID, "wrong")
        put = ("data", "put", "corpus", settings.url)
        assert "was denied (SignatureDoesNotMatch)" in team.cli(*put, code=1)
        assert "is not public" in team.cli(*put[:2], "-anonymous", *put[2:], code=1)
        log_in(monkeypatch, s3.endpoint, KEY_ID, s3.secret)
        assert "corpus@1" in team.cli(*put)
        team.data.put("single", f"{settings.url}/d/large")
    assert (team.read("corpus"), team.read("single")) == (files, {"large": FILES["d/large"]})


@pytest.mark.extended
def test_an_import_from_fake_gcs_server(team, monkeypatch):
    with fake_gcs(team.write(FILES, "buckets/ml/set").parents[1]) as endpoint:
        monkeypatch.setenv("STORAGE_EMULATOR_HOST", endpoint)
        monkeypatch.setenv("GOOGLE_OAUTH_ACCESS_TOKEN", SECRET)
        team.data.put("corpus", "gs://ml/set")
    assert team.read("corpus") == FILES
