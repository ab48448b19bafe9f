"""Cloud fingerprinting against a fake of each provider's metadata service on the loopback address."""

from __future__ import annotations

import http.server
import json
import threading
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

import pytest

from orch.devices.cloud import METADATA_URL, Cloud, metadata_urls
from orch.node.artifacts.artifact import passed_on
from tests.support.node import TestNode
from tests.support.ports import free_port
from tests.support.wait import TIMEOUT, wait_until


@pytest.fixture(autouse=True)
def _generous_timeout(monkeypatch):
    monkeypatch.setattr("orch.devices.cloud.TIMEOUT", TIMEOUT)


Pages = Mapping[tuple[str, str], str | int]
"""Response bodies or error statuses by method and path."""


@contextmanager
def metadata_service(
    pages: Pages, *, needs: str = "", sends: str = "", hold: threading.Event | None = None
) -> Iterator[str]:
    """A service that requires one header (`NAME: VALUE`) and sends another. It responds only once `hold` is set."""

    class ApiResponse(http.server.BaseHTTPRequestHandler):
        def respond(self) -> None:
            if hold is not None:
                hold.wait(TIMEOUT)
            name, _, value = needs.partition(": ")
            is_asked_well = self.command == "PUT" or not needs or self.headers.get(name) == value
            page = pages.get((self.command, self.path)) if is_asked_well else None
            if isinstance(page, int):
                self.send_error(page)
                return
            self.send_response(403 if not is_asked_well else 404 if page is None else 200)
            if sends:
                self.send_header(*sends.split(": "))
            self.end_headers()
            self.wfile.write((page or "").encode())

        do_GET = do_PUT = respond

        def log_message(self, *_: Any) -> None:
            """Suppress the request log."""

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), ApiResponse) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
            thread.join()


AMAZON: Pages = {
    ("PUT", "/latest/api/token"): "secret",
    ("GET", "/latest/meta-data/instance-id"): "i-0a1b2c",
    ("GET", "/latest/meta-data/instance-type"): "m5.large",
    ("GET", "/latest/meta-data/placement/availability-zone"): "eu-west-1b",
    ("GET", "/latest/meta-data/local-ipv4"): "10.0.0.7",
}
GOOGLE = {
    "id": 4711,
    "hostname": "vm.c.p.internal",
    "machineType": "projects/1/machineTypes/n2-standard-4",
    "zone": "projects/1/zones/europe-west3-a",
    "scheduling": {"automaticRestart": "TRUE", "onHostMaintenance": "MIGRATE"},
    "networkInterfaces": [
        {"ip": "10.1.0.2", "network": "projects/1/networks/main", "accessConfigs": [{"externalIp": "203.0.113.4"}]}
    ],
    "tags": ["web"],
    "attributes": {"team": "a", "startup-script": "x" * 1000},
}
AZURE = {
    "compute": {"vmId": "v1", "name": "vm", "location": "westeurope", "vmSize": "D4", "tags": "env:prod;team:b"},
    "network": {
        "interface": [{"macAddress": "00AA", "ipv4": {"ipAddress": [{"privateIpAddress": "10.2.0.4"}]}}],
    },
}
OCEAN = {"droplet_id": 99, "region": "ams3", "interfaces": {"public": [{"ipv4": {"ip_address": "203.0.113.9"}}]}}


def test_aws_is_fingerprinted_with_a_metadata_token() -> None:
    with metadata_service(AMAZON, needs="X-aws-ec2-metadata-token: secret") as url:
        cloud = Cloud(url)
        assert cloud.look()
        assert cloud.attributes == {
            "unique.platform.aws.instance-id": "i-0a1b2c",
            "platform.aws.instance-type": "m5.large",
            "platform.aws.placement.availability-zone": "eu-west-1b",
            "unique.platform.aws.local-ipv4": "10.0.0.7",
        }
        assert not cloud.look()


def test_gce_is_fingerprinted_only_with_the_metadata_flavor_header() -> None:
    pages = {("GET", "/computeMetadata/v1/instance/?recursive=true"): json.dumps(GOOGLE)}
    flavor = "Metadata-Flavor: Google"
    with metadata_service(pages, needs=flavor, sends=flavor) as url:
        cloud = Cloud(url)
        cloud.look()
        found = cloud.attributes
    assert found["platform.gce.machine-type"] == "n2-standard-4"
    assert found["platform.gce.zone"] == "europe-west3-a"
    assert found["platform.gce.tag.web"] == "true"
    assert found["unique.platform.gce.network.main.external-ip.0"] == "203.0.113.4"
    assert found["platform.gce.attr.team"] == "a"
    assert "platform.gce.attr.startup-script" not in found
    with metadata_service(pages) as url:
        assert not Cloud(url).look()


def test_azure_and_digitalocean_are_fingerprinted_from_one_json_document() -> None:
    pages = {("GET", "/metadata/instance?api-version=2019-06-04&format=json"): json.dumps(AZURE)}
    with metadata_service(pages, needs="Metadata: true") as url:
        cloud = Cloud(url)
        cloud.look()
        assert cloud.attributes == {
            "platform.azure.location": "westeurope",
            "platform.azure.vm-size": "D4",
            "platform.azure.tag.env": "prod",
            "platform.azure.tag.team": "b",
            "unique.platform.azure.id": "v1",
            "unique.platform.azure.name": "vm",
            "unique.platform.azure.local-ipv4": "10.2.0.4",
            "unique.platform.azure.mac": "00AA",
        }
    with metadata_service({("GET", "/metadata/v1.json"): json.dumps(OCEAN)}) as url:
        cloud = Cloud(url)
        cloud.look()
        assert cloud.attributes["platform.digitalocean.region"] == "ams3"
        assert cloud.attributes["unique.platform.digitalocean.public-ipv4"] == "203.0.113.9"


@pytest.mark.parametrize("text", ["", "<html>log in</html>", "[]", "null", '{"compute": null}', "{}"])
def test_an_unrecognized_metadata_response_means_no_cloud(text: str) -> None:
    pages = {
        ("PUT", "/latest/api/token"): text,
        ("GET", "/latest/meta-data/instance-id"): text,
        ("GET", "/computeMetadata/v1/instance/?recursive=true"): text,
        ("GET", "/metadata/instance?api-version=2019-06-04&format=json"): text,
        ("GET", "/metadata/v1.json"): text,
    }
    with metadata_service(pages, sends="Metadata-Flavor: Google") as url:
        cloud = Cloud(url)
        assert not cloud.look()
        assert cloud.attributes == {}


def test_an_unreachable_metadata_service_means_no_cloud() -> None:
    assert not Cloud(f"http://127.0.0.1:{free_port()}").look()


@pytest.mark.parametrize("status", [429, 503])
@pytest.mark.parametrize("page", [("PUT", "/latest/api/token"), ("GET", "/latest/meta-data/instance-type")])
def test_a_node_asks_a_busy_metadata_service_again(tmp_path, caplog, page, status):
    pages = {**AMAZON, page: status}
    with metadata_service(pages) as url, closing(TestNode(tmp_path, {}, options={"cloud.metadata_url": url})) as node:
        node.client.fingerprint()
        node.client.watch_host(node.client.fingerprint, period=0.05)
        wait_until(lambda: f"{url}: HTTP Error {status}" in caplog.text, "a warning")
        pages.update(AMAZON)
        wait_until(lambda: node.client.node.attributes.get("platform.aws.instance-type") == "m5.large")


def test_a_metadata_service_that_has_answered_is_not_asked_again():
    pages = {}
    with metadata_service(pages) as url:
        cloud = Cloud(url)
        assert not cloud.look_until_answered()
        pages.update(AMAZON)
        assert not cloud.look_until_answered()
        assert cloud.look()


def test_a_slow_metadata_service_does_not_block_and_updates_the_fingerprint_later(tmp_path: Path) -> None:
    may_answer = threading.Event()
    with metadata_service(AMAZON, hold=may_answer) as url:
        node = TestNode(tmp_path, options={"cloud.metadata_url": url})
        try:
            assert "platform.aws.instance-type" not in node.client.fingerprint().attributes
            updates = threading.Event()
            node.client.watch_host(updates.set)
            assert not updates.is_set()
            may_answer.set()
            wait_until(updates.is_set, "news of the host")
            assert node.client.fingerprint().attributes["platform.aws.instance-type"] == "m5.large"
        finally:
            may_answer.set()
            node.close()


@pytest.mark.parametrize(
    ("name", "text", "clouds"),
    [
        ("class/dmi/id/sys_vendor", "Amazon EC2", ["aws"]),
        ("class/dmi/id/bios_version", "4.11.amazon", ["aws"]),
        ("hypervisor/uuid", "ec2e1916-9099-7caf-fd21-012345abcdef", ["aws"]),
        ("class/dmi/id/product_name", "Google Compute Engine", ["gce"]),
        ("class/dmi/id/chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77", ["azure"]),
        ("class/dmi/id/sys_vendor", "DigitalOcean", ["digitalocean"]),
        ("class/dmi/id/sys_vendor", "Microsoft Corporation", []),
        ("class/dmi/id/sys_vendor", "Dell Inc.", []),
    ],
)
def test_only_the_cloud_that_the_firmware_names_is_contacted(tmp_path, monkeypatch, name, text, clouds):
    monkeypatch.delenv("ORCH_CLOUD_METADATA_URL")
    (tmp_path / name).parent.mkdir(parents=True)
    (tmp_path / name).write_text(f"{text}\n")
    assert metadata_urls({}, tmp_path) == dict.fromkeys(clouds, METADATA_URL)
    assert metadata_urls({"cloud.metadata_url": "off"}, tmp_path) == {}


def test_downloads_use_the_metadata_service_of_the_node_and_no_other(monkeypatch):
    monkeypatch.setattr("os.environ", {})
    assert passed_on({}, {}) == {}
    assert passed_on({}, metadata_urls({"cloud.metadata_url": "http://127.0.0.1:9/"})) == {
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:9",
        "GCE_METADATA_HOST": "127.0.0.1:9",
    }
