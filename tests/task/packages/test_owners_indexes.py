"""A run gets what pip or uv installs with its owner's configuration, or fails. The node's own index is `public`."""

import os
import socket
import subprocess
import sys

import pytest
from uv import find_uv_bin

from orch.sdk.launch.settings.run_variables import RunVariables, variables_of, with_indexes_of_script
from orch.task.packages.installer import InstallFailed
from orch.task.packages.pip_settings import PipSettings
from orch.task.packages.skipped_sources import check_log
from tests.support.cases import cases
from tests.support.packages import make_wheel, serving
from tests.support.projects import write
from tests.task.packages.node import installed, printed

INDEX = "[[index]]\nurl = '{url}/%s'\n"
DEFAULT = INDEX % "public" + "default = true\n"


@pytest.fixture
def url(node, tmp_path):
    del os.environ["PIP_NO_INDEX"], os.environ["PIP_FIND_LINKS"]
    for index, name, version in (("public", "kit", "2"), ("private", "kit", "3"), ("old", "kit", "1")):
        make_wheel(tmp_path / "served" / index / name, name, version)
    with serving(tmp_path / "served") as address:
        files = {
            "pip/pip.conf": f"[global]\nindex-url = {address}/public",
            "uv/uv.toml": f"index-url = '{address}/public'",
        }
        write(tmp_path / "home/.config", files)
        os.environ |= {"HOME": str(tmp_path / "home"), "PIP_RETRIES": "0"}
        yield address


def submit_with(node, files, **shell):
    """Runs `-pip kit` for an owner who has these files in the home directory."""
    write(node.root / "owner", files)
    variables = variables_of({"pip": ["kit"]}, node.upload, {"HOME": str(node.root / "owner"), **shell})
    os.environ |= variables.known_values
    return installed(node.run(pip=["kit"]))


@pytest.mark.slow
@cases(
    "file, lines, version",
    links=(".config/pip/pip.conf", "find-links = {url}/private/kit/", "3"),
    only_links=(".config/pip/pip.conf", "no-index = true\nfind-links = {url}/old/kit/", "1"),
    a_virtual_environment=("venv/pip.conf", "index-url = {url}/old", "1"),
)
def test_pips_sources_reach_the_run(node, url, file, lines, version):
    files = {file: f"[global]\n{lines.format(url=url)}"}
    assert submit_with(node, files, VIRTUAL_ENV=str(node.root / "owner/venv")) == {"kit": version}


@pytest.mark.slow
def test_the_owners_constraints_reach_the_run(node, url, tmp_path):
    make_wheel(tmp_path / "served/public/kit", "kit", "1")
    write(node.upload, {"limits.txt": "kit<2"})
    assert submit_with(node, {}, PIP_CONSTRAINT=str(node.upload / "limits.txt")) == {"kit": "1"}


@pytest.mark.slow
def test_an_index_whose_login_stayed_behind_fails_the_run(node, url, tmp_path):
    with serving(tmp_path / "served", login="me:word") as closed:
        write(node.upload, {"requirements.txt": f"--extra-index-url {closed}/private\nkit"})
        with pytest.raises(SystemExit, match=rf"skipped {closed.removeprefix('http://')}, .* 401 .* ~/\.netrc"):
            node.run(requirements="requirements.txt")


@pytest.mark.slow
@pytest.mark.parametrize("source", ["http://me:hidden-word@127.0.0.1:{port}/private", "file:///absent/simple"])
def test_an_index_that_the_node_cannot_reach_fails_the_run(node, url, source):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with pytest.raises(SystemExit, match=r"pip has skipped 127|does not have file:") as raised:
            submit_with(node, {}, PIP_EXTRA_INDEX_URL=source.format(port=unused.getsockname()[1]))
    assert "hidden-word" not in str(raised.value)
    assert not [path for path in node.cache.rglob("*") if path.is_file() and b"hidden-word" in path.read_bytes()]


@pytest.mark.slow
def test_a_dead_index_of_the_node_and_an_index_without_the_package_are_skipped(node, url, tmp_path):
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        dead = f"http://127.0.0.1:{unused.getsockname()[1]}"
        write(tmp_path, {"home/.pip/pip.conf": f"[global]\nfind-links = {dead}"})
        assert submit_with(node, {}, PIP_EXTRA_INDEX_URL=f"{url}/empty") == {"kit": "2"}


@pytest.mark.parametrize("status", ["401", "403", "404", "503"])
def test_only_a_missing_package_is_no_failure_of_an_index(status):
    address = "https://lab.example/hidden-word/simple/kit/"
    log = f"2027-01-01 Could not fetch URL {address}: {status} Error: Reason for url: {address} - skipping"
    check_log(log, ["https://other.example/simple"])
    if status in ("403", "404"):
        check_log(log, [address])
        return
    with pytest.raises(InstallFailed, match=rf"skipped lab\.example, .* {status}") as raised:
        check_log(log, ["https://me:word@lab.example/hidden-word/simple"])
    assert "hidden-word" not in str(raised.value)


def test_the_owners_trusted_hosts_join_those_of_the_node(node, tmp_path):
    write(tmp_path, {"node.conf": "[global]\ntrusted-host = mirror.example"})
    os.environ |= {"PIP_CONFIG_FILE": str(tmp_path / "node.conf"), "PIP_TRUSTED_HOST": "lab.example"}
    assert PipSettings.read().added["PIP_TRUSTED_HOST"].split() == ["mirror.example", "lab.example"]


@cases(
    "of_user, of_script, shell, version",
    below_the_scripts_index=(INDEX % "private" + DEFAULT, INDEX % "old", {}, "1"),
    beside_the_scripts_index=(INDEX % "private" + DEFAULT, INDEX % "empty", {}, "3"),
    beside_a_mirror_in_the_shell=(INDEX % "private" + DEFAULT, "", {"UV_DEFAULT_INDEX": "{url}/public"}, "3"),
    below_the_shells_index=(INDEX % "private" + DEFAULT, "", {"UV_INDEX": "{url}/old"}, "1"),
    below_the_scripts_default=("index-url = '{url}/private'", INDEX % "old" + "default = true", {}, "1"),
    a_default_beside_the_scripts_index=("index-url = '{url}/private'", INDEX % "empty", {}, "3"),
    links=("find-links = ['{url}/private/kit/']\n" + DEFAULT, "", {}, "3"),
    a_strategy=("index-strategy = 'unsafe-best-match'\n" + INDEX % "old" + DEFAULT, "", {}, "2"),
)
def test_the_users_file_ranks_as_in_uv(node, url, tmp_path, of_user, of_script, shell, version):
    write(tmp_path, {"owner/.config/uv/uv.toml": of_user.format(url=url)})
    metadata = ["/// script", "dependencies = ['kit']", *of_script.replace("[[", "[[tool.uv.").splitlines(), "///"]
    header = "".join(f"# {line}\n" for line in metadata).format(url=url)
    write(node.upload, {"a.py": f"{header}import kit\nprint(kit.V)"})
    shell = {"HOME": str(tmp_path / "owner"), **{name: value.format(url=url) for name, value in shell.items()}}
    command = [find_uv_bin(), "run", "--python", sys.executable, "a.py"]
    assert subprocess.check_output(command, cwd=node.upload, env=shell, text=True).strip() == version
    os.environ |= with_indexes_of_script(RunVariables(), node.upload / "a.py", node.upload, shell).known_values
    assert printed(node.run("a.py") / "bin/python", "a.py") == version
