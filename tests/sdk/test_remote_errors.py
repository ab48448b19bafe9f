"""A handle raises an error that is both the call's own exception and a `RemoteError`."""

import dataclasses
import json
import pickle
import subprocess

import pytest

from orch.sdk.function.remote_errors import RemoteError, joined
from orch.task.calls import outcomes, picklers, pickling
from orch.task.redaction import Secrets


class Refused(Exception):
    def __init__(self, code, *, reason):
        super().__init__(f"{code}: {reason}")
        self.code = code


@dataclasses.dataclass(frozen=True)
class Frozen(Exception):
    code: int


class Final(Exception):
    def __init_subclass__(cls):
        raise TypeError("no subclass")


def received(error):
    own = pickling.loads(picklers.dumps_exception(error))
    return joined(own, RemoteError("call 3 failed", "the traceback", 3))


@pytest.mark.parametrize(
    ("error", "attributes"),
    [
        (Exception("plain"), ()),
        (KeyError("key"), ()),
        (FileNotFoundError(2, "missing", "a.txt"), ("errno", "filename")),
        (UnicodeDecodeError("utf-8", b"a", 0, 1, "bad"), ("object", "end")),
        (json.JSONDecodeError("bad", "{", 1), ("pos",)),
        (subprocess.CalledProcessError(3, "ls"), ("returncode", "cmd")),
        (ExceptionGroup("several", [ValueError()]), ("message",)),
        (Refused(7, reason="no"), ("code",)),
        (Frozen(7), ("code",)),
        (RemoteError("of a nested call"), ()),
    ],
    ids=lambda value: type(value).__name__,
)
def test_either_clause_catches_the_error_also_after_pickling(error, attributes):
    first = received(error)
    assert isinstance(first, type(error)) and isinstance(first, RemoteError)
    assert (str(first), first.traceback, first.call) == ("call 3 failed", "the traceback", 3)
    assert repr(first.args) == repr(error.args)
    assert [getattr(first, name) for name in attributes] == [getattr(error, name) for name in attributes]
    copy = pickle.loads(pickle.dumps(first))
    assert (type(copy), copy.call) == (type(first), 3)


@pytest.mark.parametrize("error", [SystemExit(1), KeyboardInterrupt(), StopIteration(), Final()], ids=repr)
def test_an_exception_that_would_end_the_caller_or_has_no_subclass_is_only_the_cause(error):
    remote = received(error)
    assert (type(remote), type(remote.__cause__)) == (RemoteError, type(error))


@pytest.mark.parametrize(("text", "is_sent"), [("harmless", True), ("with canary-key", False)])
def test_an_exception_with_a_secret_is_not_stored(monkeypatch, text, is_sent):
    monkeypatch.setattr(outcomes, "OF_RUN", Secrets())
    outcomes.OF_RUN.add(["canary-key"])
    report = outcomes.Outcomes()
    report.add(0, outcomes.with_exception("", "", picklers.dumps_exception(ValueError(text))), is_error=True)
    assert ("Raised" in report.report()[0]) == is_sent
