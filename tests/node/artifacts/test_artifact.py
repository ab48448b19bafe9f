"""Downloads with untrusted servers, archives and destinations."""

from __future__ import annotations

import gzip
import hashlib
import io
import random
import socket
import subprocess
import tarfile
import threading
import zipfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import zstandard

from orch.model.jobs.task import Artifact
from orch.node.artifacts.artifact import ArtifactFailed, limits_of, shown_source
from orch.node.artifacts.artifact import download as download_artifact
from orch.node.artifacts.fetch.checksum import check_sum
from orch.node.artifacts.fetch.source import FetchFailed, split_options
from orch.node.artifacts.fetch.unpack import BadArchive, unpack, unpack_single
from orch.node.artifacts.fetch.web import headers_for
from orch.node.config import ClientConfig
from tests.support.template_sources import environment
from tests.support.web_certificate import server_context
from tests.support.web_server import Reply, Site, download, serve, tar_of

GOOD = hashlib.sha256(b"hello").hexdigest()


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with serve(tmp_path / "www") as site:
        (site.directory / "f").write_text("hello")
        yield site


def link_archive(path: Path, *links: tuple[str, str], type: bytes = tarfile.SYMTYPE) -> Path:
    with tarfile.open(path, "w") as tar:
        for name, target in links:
            entry = tarfile.TarInfo(name)
            entry.type, entry.linkname = type, target
            tar.addfile(entry)
    return path


def zip_of(name: str, content: bytes) -> bytes:
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w", zipfile.ZIP_DEFLATED) as pack:
        pack.writestr(name, content)
    return data.getvalue()


@pytest.mark.parametrize("listing", [f"{'0' * 64}  other\n{GOOD} *dist/f\n", f"SHA256 (f) = {GOOD}\n", GOOD])
def test_checksum_files(site: Site, listing: str) -> None:
    check_sum(site.directory / "f", "file:url", lambda url: listing)
    with pytest.raises(FetchFailed, match="but the job expects"):
        check_sum(site.directory / "f", "file:url", lambda url: listing.replace(GOOD, "1" * 64))


def test_the_query_reaches_the_server_as_written() -> None:
    source = split_options("https://h/a%20b?ref=main&sig=a%2Fb+c~&flag&archive=zip")
    assert source == ("https://h/a%20b?ref=main&sig=a%2Fb+c~&flag", {"archive": "zip"}, "a b")


@pytest.mark.parametrize(
    ("origin", "target", "is_sent"),
    [
        ("https://a/x", "https://a:443/y", True),
        ("http://a/x", "https://a/y", True),
        ("https://a/x", "http://a/y", False),
        ("https://a/x", "https://a:8443/y", False),
        ("https://a/x", "https://cdn.a/y", False),
    ],
)
def test_headers_are_not_sent_to_another_origin(origin: str, target: str, is_sent: bool) -> None:
    kept = headers_for(target, origin, {"Private-Token": "t", "Accept": "a"})
    assert kept == ({"Private-Token": "t", "Accept": "a"} if is_sent else {"Accept": "a"})


@pytest.mark.parametrize(
    ("source", "shown"),
    [
        ("https://ann:p@ss@h/a?sig=x&ref=v1", "https://redacted@h/a?sig=redacted&ref=v1"),
        ("git::ssh://git@h/r.git?sshkey=abc", "git::ssh://git@h/r.git?sshkey=redacted"),
        ("https://h/a?sig=${secret.s.url}", "https://h/a?sig=${secret.s.url}"),
    ],
)
def test_events_show_a_source_without_credentials(source: str, shown: str) -> None:
    assert shown_source(source) == shown


def test_archive_entries_cannot_escape(tmp_path: Path) -> None:
    (tmp_path / "up.tar").write_bytes(tar_of({"../evil": b"x"}))
    (tmp_path / "up.zip").write_bytes(zip_of("../evil", b"x"))
    archives = [
        tmp_path / "up.tar",
        tmp_path / "up.zip",
        link_archive(tmp_path / "symlink.tar", ("link", str(tmp_path / "up.tar"))),
        link_archive(tmp_path / "hard.tar", ("link", "../up.tar"), type=tarfile.LNKTYPE),
        link_archive(tmp_path / "pair.tar", ("a", "b/.."), ("b", ".")),
        link_archive(tmp_path / "device.tar", ("null", ""), type=tarfile.CHRTYPE),
    ]
    for archive in archives:
        with pytest.raises(BadArchive, match=r"escapes the archive|is not a file, directory or link"):
            unpack(archive, archive.suffix[1:], tmp_path / f"{archive.name}.out", 10**6)
    assert list(tmp_path.rglob("evil")) == []


def test_links_that_cannot_be_resolved_are_rejected(tmp_path: Path) -> None:
    """Where such a link leads is unknown. The kernel still follows a chain whose resolved path is too long."""
    name, steps = "d" * 250, ["s/" * depth for depth in range(20)]
    with tarfile.open(tmp_path / "long.tar", "w") as tar:
        for step in steps:
            for kind, path, target in ((tarfile.DIRTYPE, name, ""), (tarfile.SYMTYPE, "s", name)):
                entry = tarfile.TarInfo(step + path)
                entry.type, entry.linkname = kind, target
                tar.addfile(entry)
    for archive in (link_archive(tmp_path / "loop.tar", ("a", "b"), ("b", "a")), tmp_path / "long.tar"):
        with pytest.raises(BadArchive, match="cannot be unpacked"):
            unpack(archive, "tar", tmp_path / f"{archive.name}.out", 10**6)


def test_setuid_bits_are_cleared_and_absolute_names_stay_inside(site: Site, tmp_path: Path) -> None:
    (site.directory / "t.tgz").write_bytes(tar_of({"/bin/tool": b"x"}, mode=0o6755))
    assert download(tmp_path / "a", f"{site.url}/t.tgz") == {"local/bin/tool": b"x"}
    assert (tmp_path / "a/main/local/bin/tool").stat().st_mode & 0o7777 == 0o755


def test_decompression_bombs_are_rejected(tmp_path: Path) -> None:
    large, bomb = bytes(3_000_000), tmp_path / "bomb"
    archives = {
        "tar": tar_of({"f": large}),
        "tar.zst": zstandard.compress(tar_of({"f": large}, "")),
        "zip": zip_of("f", large),
        "gzip-compressed": gzip.compress(large),
        "zstd-compressed": zstandard.compress(large),
    }
    for kind, content in archives.items():
        bomb.write_bytes(content)
        with pytest.raises(BadArchive, match=r"artifact\.max_size_mb"):
            (unpack_single if "-" in kind else unpack)(bomb, kind, tmp_path / kind, 2_000_000)
    bomb.write_bytes(tar_of({str(number): b"" for number in range(5)}))
    with pytest.raises(BadArchive, match="more than 4 entries"):
        unpack(bomb, "tar", tmp_path / "many", 10**6, 4)


def test_zstd_with_several_frames_is_unpacked_and_a_truncated_one_is_not(tmp_path: Path) -> None:
    content, archive = random.Random(1).randbytes(300_000), tmp_path / "f.zst"
    archive.write_bytes(zstandard.compress(content[:1000]) + zstandard.compress(content[1000:]))
    unpack_single(archive, "zstd-compressed", tmp_path / "whole", 10**6)
    assert (tmp_path / "whole").read_bytes() == content
    archive.write_bytes(archive.read_bytes()[:-5])
    with pytest.raises(BadArchive, match="truncated"):
        unpack_single(archive, "zstd-compressed", tmp_path / "cut", 10**6)


@pytest.mark.parametrize("target", ["../../victim", "../other/secrets"])
def test_a_symlink_in_the_destination_cannot_leave_the_task(site: Site, tmp_path: Path, target: str) -> None:
    (tmp_path / "a/main").mkdir(parents=True)
    victim = (tmp_path / "a/main" / target).resolve()
    victim.mkdir(parents=True)
    (tmp_path / "a/main/local").symlink_to(target)
    with pytest.raises(FetchFailed, match="outside the allocation directory"):
        download(tmp_path / "a", f"{site.url}/f", to="local/new/deep")
    assert list(victim.iterdir()) == []


def test_the_destination_is_checked_after_interpolation(site: Site, tmp_path: Path) -> None:
    known = environment(tmp_path / "a", UP="../../victim")
    artifact = Artifact(getter_source=f"{site.url}/f", relative_dest="${UP}")
    with pytest.raises(ArtifactFailed, match="outside the allocation directory"):
        download_artifact(artifact, known, ClientConfig(data_dir=tmp_path), (0, 0), print, threading.Event())
    assert site.requests == []


@pytest.mark.slow
def test_malformed_sources_fail_with_a_reason_and_no_secret(tmp_path: Path) -> None:
    sources = ["http://[MARK", "http://127.0.0.1:MARK/x", "http:///MARK", "git::", "s3::http://127.0.0.1:0", "%zzMARK"]
    sources += ["gcs::http://127.0.0.1:0/storage", "gopher://MARK/y", "/MARK", "http://127.0.0.1:0/\x00MARK"]

    def failure(source: str) -> str:
        known = environment(tmp_path / str(sources.index(source)), SOURCE=source)
        artifact = Artifact(getter_source="${SOURCE}", relative_dest="local")
        with pytest.raises(ArtifactFailed) as failed:
            download_artifact(artifact, known, ClientConfig(data_dir=tmp_path), (0, 0), print, threading.Event())
        return str(failed.value)

    with ThreadPoolExecutor(4) as pool:
        messages = list(pool.map(failure, sources))
    assert [text for text in messages if "MARK" in text or "unexpectedly" in text] == []


@pytest.mark.slow
def test_concurrent_downloads_do_not_mix(site: Site, tmp_path: Path) -> None:
    barrier = threading.Barrier(3)
    site.respond = lambda request: Reply(body=(barrier.wait(60), request.headers["X-Who"].encode())[1])
    with ThreadPoolExecutor(3) as pool:
        found = pool.map(lambda who: download(tmp_path / who, f"{site.url}/f", headers={"X-Who": (who,)}), "abc")
        assert list(found) == [{"local/f": who.encode()} for who in "abc"]


@pytest.mark.slow
def test_repositories_cannot_inject_arguments_or_read_the_host(site: Site, tmp_path: Path) -> None:
    source = tmp_path / "source"
    git = ["git", "-C", str(source), "-c", "user.name=t", "-c", "user.email=t@t"]
    subprocess.run(["git", "init", "-q", str(source)], check=True)
    (source / "out").symlink_to("/etc/passwd")
    subprocess.run([*git, "add", "."], check=True)
    subprocess.run([*git, "commit", "-q", "-m", "link"], check=True)
    subprocess.run(["git", "clone", "-q", "--bare", str(source), str(site.directory / "r.git")], check=True)
    subprocess.run(["git", "-C", str(site.directory / "r.git"), "update-server-info"], check=True)
    for url, subdir, problem in (
        (f"{site.url}/r.git", "", "link that leads outside the allocation directory: out -> /etc/passwd"),
        (f"{site.url}/r.git", "out", "escapes the artifact"),
        (f"{site.url}/r.git?ref=--orphan=x", "", "cannot start with '-'"),
        (f"{site.url}/r.git?checksum={GOOD}", "", "cannot be verified for a directory"),
        ("--upload-pack=touch x", "", "git exited with 128"),
        (f"file://{source}", "", "transport 'file' not allowed"),
    ):
        with pytest.raises(FetchFailed, match=problem):
            download(tmp_path / "a", f"git::{url}", subdir=subdir)
    assert [path.name for path in (tmp_path / "a").rglob("*")] == ["main"]


def test_an_oversized_download_is_rejected(site: Site, tmp_path: Path) -> None:
    site.respond = lambda request: Reply(headers={"Content-Length": "3000000"})
    with pytest.raises(FetchFailed, match="larger than 2000000 bytes"):
        download(tmp_path / "a", f"{site.url}/f", limits=limits_of({"artifact.max_size_mb": "2"}))


def test_an_unresponsive_server_times_out_or_is_cancelled(tmp_path: Path) -> None:
    cancelled = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/f"
        with pytest.raises(FetchFailed, match=r"timed out after 0\.5 s"):
            download(tmp_path / "a", url, limits=limits_of({"artifact.timeout": "500ms"}))
        cancelled.set()
        with pytest.raises(FetchFailed, match="cancelled"):
            download(tmp_path / "a", url, cancelled=cancelled)
    assert [path.name for path in (tmp_path / "a").rglob("*")] == ["main"]


@pytest.mark.slow
def test_the_nodes_ca_bundle_and_proxy_are_used(site: Site, tmp_path: Path) -> None:
    own = tmp_path / "own.pem"
    with serve(site.directory, tls=server_context(own)) as secure:
        with pytest.raises(FetchFailed, match="certificate verify failed"):
            download(tmp_path / "a", f"{secure.url}/f")
        trusted = {"SSL_CERT_FILE": str(own)}
        assert download(tmp_path / "a", f"{secure.url}/f", environment=trusted) == {"local/f": b"hello"}
    site.respond = lambda request: Reply(body=request.path.encode())
    proxied = download(tmp_path / "b", "http://files.invalid:1/f", environment={"http_proxy": site.url})
    assert proxied == {"local/f": b"http://files.invalid:1/f"}


@pytest.mark.parametrize(
    ("links", "works"),
    [
        ({"b": "d/a"}, True),
        ({"d/b": "../d/a", "b": "d/b"}, True),
        ({"b": "../outside"}, False),
        ({"b": "/etc/passwd"}, False),
        ({"b": "d/up/..", "d/up": ".."}, False),
        ({"e": "..", "e/evil": "d"}, False),
    ],
)
def test_links_in_a_zip_stay_inside(tmp_path: Path, links: dict[str, str], works: bool) -> None:
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as pack:
        for name, target in links.items():
            link = zipfile.ZipInfo(name)
            link.external_attr = 0o120777 << 16
            pack.writestr(link, target)
        pack.writestr("d/a", "hello")
    (tmp_path / "out").mkdir()
    if works:
        unpack(tmp_path / "a.zip", "zip", tmp_path / "out", 100)
        assert (tmp_path / "out/b").is_symlink() and (tmp_path / "out/b").read_text() == "hello"
    else:
        with pytest.raises(BadArchive):
            unpack(tmp_path / "a.zip", "zip", tmp_path / "out", 100)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["a.zip", "out"]


def test_a_file_that_is_not_admitted_leaves_the_tasks_own_file(site: Site, tmp_path: Path) -> None:
    (site.directory / "both.tar.gz").write_bytes(tar_of({"edited": b"new", "deep/damaged": b"new"}))
    known, asked = environment(tmp_path / "a"), set()
    local = Path(known.directories.task, "local")
    local.mkdir(parents=True, exist_ok=True)
    (local / "edited").write_text("own")

    def admit(staged: Path, name: str) -> bool:
        asked.add(local.parents[1] / name)
        return staged.name == "damaged"

    artifact = Artifact(getter_source=f"{site.url}/both.tar.gz", relative_dest="local")
    owner = local.stat().st_uid, local.stat().st_gid
    download_artifact(artifact, known, ClientConfig(data_dir=tmp_path), owner, print, threading.Event(), admit)
    assert {path: path.read_text() for path in asked} == {local / "edited": "own", local / "deep/damaged": "new"}
