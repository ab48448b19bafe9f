"""The errors of calls, as their caller gets them."""

from __future__ import annotations

import functools
import types
from contextlib import suppress
from typing import Any

from orch.model.errors import OrchError
from orch.task.calls.pickling import loads


class RemoteError(OrchError):
    """A call raised an exception, crashed or did not finish.

    `traceback` is the text from the task, `call` its position in a map. The error of a call that has raised an
    exception is also an instance of that exception's class, with the same arguments and attributes.
    """

    def __init__(self, message: str, traceback: str = "", call: int = 0) -> None:
        super().__init__(message)
        self.traceback = traceback
        self.call = call


def joined(own: BaseException, remote: RemoteError) -> RemoteError:
    """An error that both `except RemoteError` and a clause for the call's own exception catch.

    `remote` itself, with `own` as its cause, if the class cannot be extended or would end the caller's loop or program.
    """
    if isinstance(own, Exception) and not isinstance(own, StopIteration | StopAsyncIteration):
        with suppress(Exception):  # any class may reject a subclass, or need arguments of its own
            kind: type = type(own)
            return _copy_as(_joined_class(kind), own, remote)
    remote.__cause__ = own
    return remote


def _rejoined(own: bytes, remote: RemoteError) -> RemoteError:
    return joined(loads(own), remote)


@functools.lru_cache(maxsize=256)
def _joined_class(kind: type[Exception]) -> Any:
    from orch.task.calls.picklers import dumps_exception  # slow, and most programs do without

    members = {
        "__module__": kind.__module__,
        "__qualname__": kind.__qualname__,
        "__str__": lambda error: str(error._parts[1]),
        "__reduce_ex__": lambda error, _: (_rejoined, (dumps_exception(error._parts[0]), error._parts[1])),
    }
    bases = (kind,) if issubclass(kind, RemoteError) else (kind, RemoteError)
    if issubclass(RemoteError, kind):
        bases = (RemoteError,)
    return types.new_class(kind.__name__, bases, exec_body=lambda namespace: namespace.update(members))


def _copy_as(kind: Any, own: Exception, remote: RemoteError) -> RemoteError:
    error: RemoteError = type(own).__new__(kind, *own.args)
    attributes = {**vars(own), "args": own.args, "traceback": remote.traceback, "call": remote.call}
    attributes["_parts"] = own, remote
    attributes.pop("__notes__", None)  # the traceback has them
    for name, value in attributes.items():
        object.__setattr__(error, name, value)  # the class may be frozen
    for base in type(own).__mro__:
        for name, slot in vars(base).items():
            if isinstance(slot, types.MemberDescriptorType) and getattr(own, name, None) is not None:
                with suppress(AttributeError):  # a read-only slot, which `__new__` has filled
                    slot.__set__(error, getattr(own, name))
    return error
