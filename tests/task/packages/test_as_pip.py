"""Requirements get what the real pip installs from the same files, variables and indexes."""

import os
import subprocess
import sys
import tarfile

import pytest

from orch.model.errors import BadRequest
from orch.task.packages import layers, pip_install, pip_settings
from orch.task.packages.layers import Base
from tests.support.cases import cases
from tests.support.packages import make_wheel, serving
from tests.support.projects import git, package, write
from tests.task.packages.generated_requirements import NAMES, generate
from tests.task.packages.node import installed, printed

BUILDER = """
import os, zipfile
def build_wheel(directory, config_settings=None, metadata_directory=None):
    with zipfile.ZipFile(f"{directory}/kernels-1.0-py3-none-any.whl", "w") as wheel:
        wheel.writestr("kernels.py", f"V = {[os.environ.get(name) for name in ('WITH_CUDA', 'NOMAD_TOKEN')]}")
        wheel.writestr("kernels-1.0.dist-info/METADATA", "Metadata-Version: 2.1\\nName: kernels\\nVersion: 1.0\\n")
        wheel.writestr("kernels-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any")
        wheel.writestr("kernels-1.0.dist-info/RECORD", "")
    return "kernels-1.0-py3-none-any.whl"
"""


@pytest.fixture
def url(node, tmp_path):
    """Shows `served`, where the index `public` takes the place of the default index."""
    del os.environ["PIP_NO_INDEX"], os.environ["PIP_FIND_LINKS"]
    with serving(tmp_path / "served") as address:
        write(tmp_path, {"home/.config/pip/pip.conf": f"[global]\nindex-url = {address}/public"})
        os.environ["HOME"] = str(tmp_path / "home")
        yield address


def publish(node, index, name, version, **details):
    make_wheel(node.root / "served" / index / name, name, version, origin=index, **details)


def value_of(path, name):
    return printed(path / "bin/python", "-c", f"import {name}; print({name}.V)")


def installer_of(path, name):
    return (layers.distributions([layers.site_packages(path)])[name] / "INSTALLER").read_text().strip()


def contents(path):
    """The version and the index of each generated package."""
    files = {name: layers.site_packages(path) / name / "__init__.py" for name in NAMES}
    return {name: file.read_text().splitlines()[0] for name, file in files.items() if file.exists()}


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [*range(5), *(pytest.param(seed, marks=pytest.mark.extended) for seed in range(5, 100))]
)
def test_generated_requirements_get_what_pip_installs(node, url, tmp_path, seed):
    case = generate(seed, tmp_path / "served", url, node.upload, tmp_path / "home")
    os.environ |= case.variables
    for name, version in case.preinstalled.items():
        node.preinstall(name, version)
    base, reference = Base.of(sys.executable), tmp_path / "reference"
    layers.create(reference, base, base.site_packages)
    command = [
        reference / "bin/python",
        "-m",
        "pip",
        "install",
        "--disable-pip-version-check",
        "-r",
        "requirements.txt",
    ]
    if subprocess.run(command, cwd=node.upload, env={**os.environ, "PWD": node.upload}).returncode:
        with pytest.raises(SystemExit, match=r"could not install -r requirements\.txt"):
            node.run(requirements="requirements.txt")
    else:
        assert contents(node.run(requirements="requirements.txt")) == contents(reference)


def test_uv_installs_plain_requirements_from_pips_index_and_ignores_its_own_files(node, url, capfd):
    for index, version in (("public", "9.0"), ("private", "1.0")):
        publish(node, index, "kit", version)
    os.environ["PIP_INDEX_URL"] = f"{url}/private"
    write(node.upload, {"pyproject.toml": "[tool.uv]\nrequired-version = '<0.1'"})
    path = node.run(pip=["kit"])
    assert (value_of(path, "kit"), installer_of(path, "kit")) == ("1.0 private", "uv")
    assert "asking pip" not in capfd.readouterr().err


@pytest.mark.slow
@cases("order, installer", another_result=(["base", "top"], "pip"), the_same_result=(["top", "base"], "uv"))
def test_pip_settles_a_conflict_for_which_uv_finds(node, url, order, installer):
    for name, version, needs in (("base", "1", []), ("base", "2", []), ("top", "1", []), ("top", "2", ["base<2"])):
        publish(node, "public", name, version, needs=needs)
    path = node.run(pip=order)
    assert (installed(path), installer_of(path, "top")) == ({"base": "1", "top": "2"}, installer)


@pytest.mark.slow
def test_an_upper_bound_of_python_holds(node, url):
    publish(node, "public", "kit", "1.0")
    publish(node, "public", "kit", "2.0", python="<3.8")
    assert installed(node.run(pip=["kit"])) == {"kit": "1.0"}


def test_pip_is_asked_about_a_package_whose_upper_bound_of_python_uv_ignores(node, url, monkeypatch):
    publish(node, "public", "kit", "2.0", python="<3.8")
    asked = []
    monkeypatch.setattr(pip_install, "_choice_of_pip", lambda *given: asked.extend(given[-1]) or {"kit": "2.0"})
    node.run(pip=["kit"])
    assert asked == ["kit"]


@pytest.mark.slow
def test_a_variable_in_a_file_is_in_the_key_and_uvs_default_index_reaches_pip(node, url):
    os.environ["UV_DEFAULT_INDEX"] = f"{url}/mirror"
    publish(node, "mirror", "aux", "1.0")
    write(node.upload, {"requirements.txt": f"--extra-index-url {url}/${{FLAVOUR}}\nkit\naux"})
    for flavour in ("cpu", "gpu"):
        publish(node, flavour, "kit", f"1.0+{flavour}")
        os.environ["FLAVOUR"] = flavour
        assert installed(node.run(requirements="requirements.txt")) == {"kit": f"1.0+{flavour}", "aux": "1.0"}


@pytest.mark.parametrize("packages", [["kernels"], pytest.param(["kernels", "--pre"], marks=pytest.mark.slow)])
def test_a_build_sees_the_runs_variables_and_is_reused_only_with_them(node, url, tmp_path, capfd, packages):
    system = '[build-system]\nrequires = []\nbuild-backend = "builder"\nbackend-path = ["."]'
    write(tmp_path, {"source/builder.py": BUILDER, "source/pyproject.toml": system, "served/public/kernels/notes": ""})
    with tarfile.open(tmp_path / "served/public/kernels/kernels-1.0.tar.gz", "w:gz") as archive:
        archive.add(tmp_path / "source", "kernels-1.0")
    for number, value in enumerate("010"):
        os.environ |= {"WITH_CUDA": value, "NOMAD_ALLOC_ID": str(number)}
        assert value_of(node.run(pip=packages), "kernels") == str([value, None])
    assert capfd.readouterr().err.count("installing kernels") == 2


def test_runs_with_other_variables_share_wheels_and_downloads(node, url, capfd):
    publish(node, "public", "kit", "1.0")
    for rate, line in (("1", "kit"), ("2", "kit"), ("3", "kit==1.0")):
        os.environ["RATE"] = rate
        node.run(pip=[line])
    assert capfd.readouterr().err.count("installing kit\n") == 1
    unshared = {path.name for path in node.cache.glob("builds/*/uv/*") if not path.is_symlink()}
    assert not [name for name in unshared if name.startswith(("archive", "wheels", "simple"))], "see DOWNLOADS"


@pytest.mark.slow
def test_an_editable_git_source_is_installed(node, tmp_path):
    package(tmp_path / "lib.git", "lib", "V = 'cloned'")
    for words in ("init -q -b main", "add -A", "commit -qm first"):
        git(tmp_path / "lib.git", *words.split())
    write(node.upload, {"requirements.txt": f"-e git+{tmp_path.as_uri()}/lib.git@main#egg=lib"})
    assert value_of(node.run(requirements="requirements.txt"), "lib") == "cloned"


@pytest.mark.parametrize("options", [[], pytest.param(["--pre"], marks=pytest.mark.slow)])
def test_the_password_of_an_index_is_neither_printed_nor_stored(node, url, tmp_path, capfd, options):
    publish(node, "private", "kit", "1.0")
    with serving(tmp_path / "served", login="user:hidden-word") as address:
        os.environ["PIP_INDEX_URL"] = address.replace("//", "//user:hidden-word@") + "/private"
        assert installed(node.run(pip=["kit", *options])) == {"kit": "1.0"}
    assert "hidden-word" not in capfd.readouterr().err
    assert not [path for path in node.cache.rglob("*") if path.is_file() and b"hidden-word" in path.read_bytes()]


def test_an_image_gets_the_hosts_configuration_below_its_own(node, url, tmp_path, monkeypatch):
    write(tmp_path, {"host.conf": "[global]\nindex-url = a\nextra-index-url = b\ncert = /absent"})
    monkeypatch.setattr(pip_settings, "HOST_PIP_CONFIG", str(tmp_path / "host.conf"))
    settings = pip_settings.PipSettings.read()
    assert (settings.values["index-url"], settings.added) == (f"{url}/public", {"PIP_EXTRA_INDEX_URL": "b"})


@cases(
    "variables, files, error, message",
    two_installers=({"UV_INDEX": "a", "PIP_CONSTRAINT": "b"}, {"b": ""}, BadRequest, "only pip reads .* constraint"),
    a_line_that_uv_drops=({"UV_OFFLINE": "1"}, {"a.txt": "--pre"}, BadRequest, "UV_OFFLINE, and only pip reads --pre"),
    an_index_of_uv=({}, {"uv.toml": "[[index]]\nurl = 'a'"}, BadRequest, "does not read uv's index"),
    missing_constraints=({"PIP_CONSTRAINT": "b"}, {}, BadRequest, "which does not exist"),
    a_missing_configuration=({"PIP_CONFIG_FILE": "b"}, {}, SystemExit, "PIP_CONFIG_FILE names b"),
    a_damaged_configuration=({"PIP_CONFIG_FILE": "b"}, {"b": "secret"}, SystemExit, "^b is no INI file"),
    another_target=(
        {"PIP_CONFIG_FILE": "conf"},
        {"conf": "[install]\ntarget = b"},
        SystemExit,
        "setting target would leave the run without",
    ),
)
def test_a_run_does_not_start_with(node, variables, files, error, message):
    os.environ |= variables
    write(node.upload, {"a.txt": "kit", **files})
    with pytest.raises(error, match=message):
        node.run(requirements="a.txt")
