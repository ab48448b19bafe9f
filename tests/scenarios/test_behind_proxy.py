"""A host behind a real HTTP proxy with a password, whose outside has certificates of a private CA."""

import json
import os
import subprocess
import sys

import pytest
from uv import find_uv_bin

import orch
from orch.common.integrations import issuers
from orch.common.integrations.outside_session import outside_session
from orch.common.integrations.webhooks import send
from orch.common.run_data.bucket import open_cloud
from orch.core.run_data.protocol import BucketSettings
from orch.model.errors import SystemFailure
from orch.model.jobs.webhook import Webhook
from orch.node.artifacts.artifact import passed_on
from orch.node.artifacts.fetch.source import FetchFailed
from orch.node.fs.confined import Confined
from orch.node.networking.proxy_relay import ProxyRelay
from orch.task import proxy_access
from orch.task.packages.installer import install
from tests.support.bucket import bucket as bucket
from tests.support.history import short_rounds as short_rounds
from tests.support.history import world_of
from tests.support.http_proxy import OUTSIDE, PASSWORD, outside, tinyproxy
from tests.support.packages import make_wheel
from tests.support.wait import wait_until
from tests.support.web_certificate import server_context
from tests.support.web_server import Reply, download, serve

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")]
OBJECT = Reply(body=b"1", headers={"ETag": '"1"', "Last-Modified": "Mon, 02 Mar 2026 04:10:07 GMT"})


@pytest.fixture(scope="module")
def proxy(tmp_path_factory):
    with tinyproxy(tmp_path_factory.mktemp("proxy")) as made:
        yield made


@pytest.fixture(autouse=True)
def _host(proxy, monkeypatch):
    for name in list(os.environ):
        if name.lower().endswith("_proxy") or name.startswith(("PIP_", "UV_", "AWS_")):
            monkeypatch.delenv(name)
    for name in ("http_proxy", "https_proxy"):
        monkeypatch.setenv(name, proxy.url())


@pytest.fixture
def site(tmp_path, monkeypatch):
    """A server outside, with a CA that only the host knows."""
    with serve(tmp_path / "www", tls=server_context(tmp_path / "ca.pem", is_ca=False, address=OUTSIDE)) as made:
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
        made.url = outside(made.url)
        yield made


async def notify(url):
    async with outside_session() as session:
        await send(session, Webhook(namespace="default", name="team", url=url), "id", b"{}")


async def test_a_webhook_and_a_login_use_the_proxy_and_keep_its_password(proxy, site, tmp_path):
    site.respond = lambda _: Reply(body=b'{"keys": []}')
    await notify(site.url)
    assert proxy.has_served(site.url)
    with serve(tmp_path / "plain", lambda _: Reply(307, headers={"Location": site.url})) as plain:
        assert await issuers.ask("GET", outside(plain.url), "") == {"keys": []}
        assert proxy.has_served(outside(plain.url))
    assert [one.headers["Proxy-Authorization"] for one in (*site.requests, *plain.requests)] == [None] * 3


async def test_no_error_has_the_password(proxy, site, tmp_path, monkeypatch):
    monkeypatch.setenv("https_proxy", proxy.url("wrong-passw0rd"))
    with pytest.raises(SystemFailure, match=r"^the host's proxy responded with status 40[17]$"):
        await notify(site.url)
    with pytest.raises(SystemFailure, match=r"cannot reach the issuer.*40[17]") as login:
        await issuers.ask("GET", site.url, "")
    with pytest.raises(FetchFailed, match=r"git exited.*40[17]") as clone:
        download(tmp_path / "a", f"git::{site.url}/r.git", environment=passed_on({}))
    with pytest.raises(Exception, match="Tunnel") as store:
        open_cloud(BucketSettings(url="s3://ml", endpoint=site.url, region="r"), read_timeout="5s").get("a")
    assert "passw0rd" not in f"{login.value} {clone.value} {store.value}" and site.requests == []


async def test_loopback_and_the_exceptions_bypass_the_proxy(proxy, bucket, tmp_path, monkeypatch):
    endpoint = bucket.options["archive.endpoint"]
    with serve(tmp_path / "www", lambda _: Reply(204)) as near:
        await notify(near.url)
        open_cloud(BucketSettings(url="s3://ml", endpoint=endpoint, region="r"), read_timeout="5s").put("a", b"1")
        monkeypatch.setenv("no_proxy", f"{OUTSIDE}/30")
        await notify(outside(near.url))
    assert (len(near.requests), bucket.objects) == (2, {"a": b"1"})
    assert not any(map(proxy.has_served, (near.url, outside(near.url), endpoint)))


def test_the_store_of_run_data(proxy, site):
    site.respond = lambda _: OBJECT
    store = open_cloud(BucketSettings(url="s3://ml", endpoint=site.url, region="r"), read_timeout="5s")
    assert (store.get("a").bytes(), proxy.has_served(site.url)) == (b"1", True)


def test_a_store_reads_no_proxy_variable_by_itself(proxy, site, monkeypatch):
    monkeypatch.setenv("https_proxy", "")
    for name in ("HTTPS_PROXY", "ALL_PROXY"):
        monkeypatch.setenv(name, proxy.url())
    site.respond = lambda _: OBJECT
    store = open_cloud(BucketSettings(url="s3://ml", endpoint=site.url, region="r"), read_timeout="5s")
    assert (store.get("a").bytes(), proxy.has_served(site.url)) == (b"1", False)


@pytest.mark.parametrize("source", ["{}/ml/f", "s3::{}/ml/f", "git::{}/ml/.git"], ids=["http", "s3", "git"])
def test_an_artifact_needs_no_option(proxy, site, tmp_path, source):
    (site.directory / "ml").mkdir()
    (site.directory / "ml/f").write_text("1")
    git = ["git", "-C", site.directory / "ml", "-c", "user.name=a", "-c", "user.email=a@example.org"]
    for step in ("init -q", "add f", "commit -qm one", "update-server-info") if "git" in source else ():
        subprocess.run([*git, *step.split()], check=True)
    listing = Reply(body=b"<ListBucketResult></ListBucketResult>")
    site.respond = lambda request: listing if "list-type" in request.path else OBJECT if "s3" in source else None
    assert download(tmp_path / "a", source.format(site.url), environment=passed_on({})) == {"local/f": b"1"}
    assert proxy.has_served(site.url)


@pytest.mark.parametrize("installer", ["uv", pytest.param("pip", marks=pytest.mark.extended)])
def test_an_installer_gets_the_proxy_and_its_ca_from_the_node(proxy, site, tmp_path, monkeypatch, installer):
    """The index has HTTPS, and a direct requirement has plain HTTP. The path of the socket is too long for a socket."""
    secrets = tmp_path / ("s" * 120)
    secrets.mkdir()
    make_wheel(site.directory / "simple/kit", "kit", "1.0")
    wheel = make_wheel(tmp_path / "plain", "tool", "1.0")
    relay = ProxyRelay(dict(os.environ))
    for name in ("http_proxy", "https_proxy", "SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"):
        monkeypatch.delenv(name, raising=False)
    for name, value in {"NOMAD_SECRETS_DIR": secrets, "PIP_CONFIG_FILE": os.devnull, "UV_NO_CONFIG": 1}.items():
        monkeypatch.setenv(name, str(value))
    target = tmp_path / "cache/environments/one"
    command = [find_uv_bin(), "pip", "install", "--python", sys.executable]
    if installer == "pip":
        command = [sys.executable, "-m", "pip", "install", "--disable-pip-version-check"]
    with (
        proxy_access.serving(Confined(secrets, follow=False).listen(proxy_access.SOCKET), relay.handle),
        serve(tmp_path / "plain") as plain,
    ):
        wanted = ["--index-url", f"{site.url}/simple", "kit", f"{outside(plain.url)}/{wheel.name}"]
        install("kit", [*command, "--target", str(target), *wanted], target)
        with proxy_access.through_host() as variables, open(variables["SSL_CERT_FILE"]) as bundle:
            assert PASSWORD not in json.dumps(variables) and "PRIVATE KEY" not in bundle.read()
        monkeypatch.setenv("HTTPS_PROXY", "")
        with proxy_access.through_host() as variables:
            assert variables.keys() == {"SSL_CERT_FILE", "PIP_CERT", "GIT_SSL_CAINFO"}
    assert {path.name for path in target.glob("*.dist-info")} == {"kit-1.0.dist-info", "tool-1.0.dist-info"}
    assert proxy.has_served(site.url) and proxy.has_served(outside(plain.url))


@pytest.mark.extended
def test_an_installer_trusts_the_ca_of_a_host_without_a_proxy(site, tmp_path, monkeypatch):
    for name in ("http_proxy", "https_proxy"):
        monkeypatch.delenv(name)
    make_wheel(site.directory / "simple/kit", "kit", "1.0")
    (tmp_path / "code").mkdir()
    (tmp_path / "code/main.py").write_text("import kit\nprint(kit.V)\n")
    settings = {"working_dir": tmp_path / "code", "pip": ["kit"], "env": {"PIP_INDEX_URL": f"{site.url}/simple"}}
    with world_of(tmp_path / "cluster", {"acl_enabled": "1"}) as world:
        run = orch.run_script(tmp_path / "code/main.py", cluster=orch.Cluster(world.client), cpu=100, **settings)
        assert list(run.wait("complete", timeout=120).logs()) == ["1.0"]


@pytest.mark.extended
def test_a_cluster_behind_the_proxy(proxy, site, bucket, tmp_path, monkeypatch):
    make_wheel(site.directory / "simple/kit", "kit", "1.0")
    site.respond = lambda request: Reply(204) if request.method == "POST" else None
    (tmp_path / "code").mkdir()
    (tmp_path / "code/main.py").write_text("import kit, os\nprint(kit.V, dict(os.environ))\n")
    endpoint = outside(bucket.options["archive.endpoint"])
    bucket.objects["a"] = b"1"
    with world_of(tmp_path / "cluster", {"acl_enabled": "1"}) as world:
        cluster = orch.Cluster(world.client)
        world.client.put("/v1/webhook/team", {"URL": f"{site.url}/hook"})
        index = {"PIP_INDEX_URL": f"{site.url}/simple"}
        settings = {"working_dir": tmp_path / "code", "pip": ["kit"], "env": index, "notify": ["team"], "cpu": 100}
        run = orch.run_script(tmp_path / "code/main.py", cluster=cluster, **settings)
        run.wait("complete", timeout=120)
        printed = "".join(run.logs())
        assert printed.startswith("1.0 {") and "'https_proxy'" not in printed, list(run.logs(stderr=True))
        assert PASSWORD not in "".join([printed, *run.logs(stderr=True), json.dumps(run.describe())])
        wait_until(lambda: "/hook" in [request.path for request in site.requests], "the notification")
        monkeypatch.setenv("AWS_ENDPOINT_URL", endpoint)
        assert cluster.data.put("corpus", "s3://ml", anonymous=True, disk="400MiB").ref == "corpus@1"
    assert proxy.has_served(site.url) and proxy.has_served(endpoint)
    assert "127.0.0.1:" not in proxy.log.read_text()
    assert proxy.log.read_text().count(f"CONNECT {site.url.split('/')[2]}") >= 2
