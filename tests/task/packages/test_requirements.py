"""What a `pylock.toml` and the hashes of requirements tell the cache."""

from orch.task.packages.requirements import Sources
from tests.support.cases import cases
from tests.support.projects import write


@cases(
    "entry, paths, can_change",
    wheel=('wheels = [{path = "a.whl"}]', ["a.whl"], False),
    file_url=("archive = {url = 'file:a.whl'}", ["a.whl"], False),
    directory_and_wheel=('wheels = [{path = "a.whl"}]\ndirectory = {path = "own"}', ["a.whl", "own"], True),
    remote_wheel=('wheels = [{url = "http://localhost/a.whl"}]', [], False),
    missing_file=('wheels = [{path = "b.whl"}]', [], False),
)
def test_paths_of_a_pylock_with_a(tmp_path, entry, paths, can_change):
    write(tmp_path / "locks", {"pylock.gpu.toml": entry, "a.whl": "", "own/setup.py": ""})
    sources = Sources(tmp_path, ["-r locks/pylock.gpu.toml"], {})
    assert sources.paths == [tmp_path / "locks" / name for name in ("pylock.gpu.toml", *paths)]
    assert (sources.has_pylock, sources.can_change) == (True, can_change)


def test_hashed_requirements_have_normalized_names(tmp_path):
    lines = ["My_Kit.core[a]==1 --hash=sha256:1", "other==1"]
    assert Sources(tmp_path, lines, {}).hashed == {"my-kit-core"}


@cases(
    "line, is_plain",
    versions=("My.Kit[a, b] >=1.0, <2 ; python_version >= '3.9' and (os_name == 'posix')", True),
    a_hash=("kit==1 --hash=sha256:ab", True),
    an_option=("--pre", False),
    an_option_after_the_name=("kit==1 --pre", False),
    a_link=("kit @ https://localhost/kit.zip", False),
    an_archive=("kit.zip", False),
    a_variable=("kit==${VERSION}", False),
    a_marker_that_compares_text=("kit; platform_release >= '5'", False),
    a_missing_file=("-r absent.txt", False),
)
def test_whether_pip_and_uv_read_a_line_alike_with(tmp_path, line, is_plain):
    assert Sources(tmp_path, [line], {"VERSION": "1"}).is_plain == is_plain
