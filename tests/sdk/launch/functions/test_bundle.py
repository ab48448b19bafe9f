"""Which files of a working directory are uploaded."""

import io
import subprocess
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.sdk.launch.functions import bundle
from orch.sdk.launch.uploads.project_files import Tree, files_of
from orch.task import node_api
from orch.task.calls import heads
from tests.support.projects import write_upload


def test_the_files_are_those_that_git_would_add(tmp_path):
    files = {
        ".gitignore": "*.log\n/top.txt\ndata/\n", "app/.gitignore": "\ufeff!keep.log\r\nsecret*\r\n", "top.txt": "",
        "app/top.txt": "", "app/a.log": "", "app/keep.log": "", "app/secret.env": "", "app/data/x": "",
        "app/ü b.py": "",
    }  # fmt: skip
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    for root in (tmp_path, tmp_path / "app"):
        listed = subprocess.check_output(
            ["git", "ls-files", "-z", "-o", "--exclude-per-directory=.gitignore"], cwd=root
        )
        assert set(files_of(root)) == {root / name for name in listed.decode().split("\0") if name}


@given(st.binary())
def test_split_data_is_joined_completely_or_rejected(data):
    assert heads.join(heads.inline(data), {}.__getitem__) == data
    with pytest.raises(ValueError):
        heads.join(data, lambda name: [])


@given(st.binary(max_size=40), st.integers(200, 599), st.data())
def test_a_response_is_read_whole_or_rejected(body, status, data):
    response = b"HTTP/1.0 %d Reason\r\nServer: x\r\ncontent-LENGTH: %d\r\n\r\n%s" % (status, len(body), body)
    assert node_api.read_response(io.BytesIO(response)) == (status, body)
    with pytest.raises(ValueError):
        node_api.read_response(io.BytesIO(response[: data.draw(st.integers(0, len(response) - 1))]))


@given(st.lists(st.sampled_from([b"HTTP/1.0 200 OK", b"\r\n", b"Content-Length:", b"-", b"9" * 20]) | st.binary()))
def test_a_malformed_response_raises_only_value_error(pieces):
    try:
        status, body = node_api.read_response(io.BytesIO(b"".join(pieces)))
    except ValueError:
        return
    assert status < 1000 and body in b"".join(pieces)


def test_a_task_imports_cloudpickle_from_the_bytecode_in_its_input(tmp_path):
    write_upload(Tree(tmp_path), tmp_path, bundle.pickle_calls(abs, []).entries)
    command = [sys.executable, "-S", "-v", "-c", "import cloudpickle"]
    trace = subprocess.run(command, cwd=tmp_path / "lib", capture_output=True, text=True, check=True).stderr
    assert f"code object from '{tmp_path}/lib/cloudpickle/__pycache__/cloudpickle." in trace
