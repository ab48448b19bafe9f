"""Opening a bucket. The bucket on loopback is also the HTTP proxy, so that no host name needs to resolve."""

import json

import pytest

from orch.common.integrations.buckets import Address, open_bucket, s3_endpoint
from orch.common.run_data.bucket import open_cloud
from orch.core.run_data.protocol import BucketSettings
from tests.support.bucket import bucket as bucket


@pytest.mark.parametrize(
    ("endpoint", "is_virtual_hosted", "expected"),
    [
        ("https://store.example:9000", False, "https://store.example:9000"),
        ("https://store.example:9000", True, "https://ml.store.example:9000"),
        ("https://ml.store.example", True, "https://ml.store.example"),
        ("https://mlstore.example", True, "https://ml.mlstore.example"),
    ],
)
def test_a_virtual_hosted_endpoint_has_the_buckets_name_once(endpoint, is_virtual_hosted, expected):
    assert s3_endpoint(Address("s3", "ml", endpoint, "eu-1", is_virtual_hosted)) == expected


def test_a_store_without_path_style_addresses(bucket):
    bucket.lacks = {"paths"}
    address = Address("s3", "ml", "http://localhost", "eu-1", is_virtual_hosted=True)
    store = open_bucket(address, None, retries={}, http={"proxy_url": bucket.options["archive.endpoint"]}, prefix="set")
    store.put("a", b"1")
    assert (bucket.objects, store.get("a").bytes()) == ({"set/a": b"1"}, b"1")
    store.delete("a")
    assert bucket.objects == {}


def test_the_run_data_store_passes_on_its_kind_of_address():
    settings = BucketSettings(url="s3://ml/set", endpoint="http://localhost", region="eu-1", is_virtual_hosted=True)
    config = open_cloud(settings, read_timeout="1s").config
    assert (config["virtual_hosted_style_request"], "http://ml.localhost" in config.values()) == ("true", True)


def test_a_credentials_file_of_gcs_may_have_a_token(bucket):
    key = json.dumps({"access_token": "token"})
    settings = BucketSettings(url="gs://ml", endpoint=bucket.options["archive.endpoint"], key=key)
    open_cloud(settings, read_timeout="10s").put("a", b"1")
    assert (bucket.objects, bucket.logins) == ({"a": b"1"}, {"Bearer token"})
