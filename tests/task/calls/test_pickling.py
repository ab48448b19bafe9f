"""The warnings that travel with a result, and the names of the task package."""

import pickle
import subprocess
import sys
import uuid

import pytest

from orch.task.calls import buffers, picklers, pickling


@pytest.mark.parametrize("dumps", [pickling.dumps_plain, picklers.dumps_result])
def test_the_reader_of_a_result_logs_the_tasks_warning(caplog, dumps):
    assert b"".join(dumps([1])).endswith(pickle.STOP)
    warning = f"globals differ: {uuid.uuid4()}"  # each warning is logged only once in a process
    pickling.WARNINGS.append(warning)
    try:
        data = b"".join(dumps([1]))
    finally:
        pickling.WARNINGS.clear()
    assert (pickling.loads(data), caplog.messages) == ([1], [warning])


@pytest.mark.parametrize(("annotation", "expected"), [("int", {"a": int}), ("OnlyForTypeCheckers", {})])
def test_a_class_of_a_script_keeps_its_annotations(annotation, expected):
    script = {"__name__": "__main__"}
    exec(f"class Row:\n    a: {annotation}", script)
    reader = "import pickle, sys; pickle.dump(pickle.load(sys.stdin.buffer).__annotations__, sys.stdout.buffer)"
    shown = subprocess.check_output([sys.executable, "-c", reader], input=picklers.dumps(script["Row"]))
    assert pickle.loads(shown) == expected


@pytest.mark.parametrize("package", ["orch_task", "orch.task"])
def test_a_pickle_may_name_the_package_as_a_task_or_a_caller_does(package):
    assert pickling.loads(f"c{package}.calls.pickling\nimported\n.".encode()) is pickling.imported


@pytest.mark.parametrize("dumps", [pickling.dumps_plain, picklers.dumps_result])
def test_a_large_buffer_of_a_result_is_not_copied(dumps):
    value = bytearray(1 << 20)
    pieces = dumps(["a", value, 1])
    assert any(getattr(piece, "obj", None) is value for piece in pieces)
    assert pickling.loads(b"".join(pieces)) == ["a", value, 1]


@pytest.mark.parametrize("size", [1 << 20, buffers.LARGE_BYTES + 1])
def test_joined_pieces_are_a_copy_of_the_pickle(size):
    value = ["a", bytearray(b"x" * size), 1]
    pickle.dump(value, file := pickling.Pieces(), 5)
    data = file.joined()
    value[1][-1] = 0
    assert pickle.loads(data) == ["a", b"x" * size, 1]
