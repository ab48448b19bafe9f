"""Reports the exception or the exit message that has ended a Python process, in a file that the node reads.

A run has a copy of this module as `sitecustomize` on its path, so every Python that the run starts loads it, whatever
its version. The module therefore imports nothing that Python has not loaded already, and quotes its annotations.

Each process gives its children a file of their own. So a child's failure is no cause while its Python parent lives on.
Of the processes that share a file, such as the ranks on a node, the first failure counts, until a further one starts.
"""

import atexit
import os
import sys

VARIABLE = "ORCH_EXCEPTION_FILE"
FILE = ".orch-exception"
"""In the task's `local` directory."""
EXIT_CODE = 1
"""Python's code for an uncaught exception and for an exit with a message. With any other code, its report is stale."""
NOT_FOUND = 127
SIGNALLED = 128
"""The launcher exits as a shell does. A program may use the same codes, so only the launcher's report explains them."""
OF_LAUNCHER = "\0"
"""Starts the launcher's report, before the exit code. No other report has this character."""
MAX_LENGTH = 2000
_LAUNCHER_ERRORS = ("ChildFailedError", "ProcessExitedException")
"""With these, torch only passes on the failure of a process that it has started."""


def summary(error: BaseException) -> str:
    """The type and the whole message. Those of each leaf for a group, and only the message for an exit."""
    if isinstance(error, SystemExit):
        return "" if error.code is None or isinstance(error.code, int) else bounded(str(error.code))
    return bounded("\n".join(dict.fromkeys(map(_describe, _leaves(error)))))


def bounded(text: str) -> str:
    text = text.strip().replace("\0", " ")
    return text if len(text) <= MAX_LENGTH else text[: MAX_LENGTH - 3] + "..."


def _leaves(error: BaseException) -> "list[BaseException]":
    is_group = any(kind.__name__ == "BaseExceptionGroup" for kind in type(error).__mro__)  # or that of the backport
    return [leaf for inner in getattr(error, "exceptions", ()) for leaf in _leaves(inner)] if is_group else [error]


def _describe(error: BaseException) -> str:
    kind = type(error)
    name = kind.__qualname__
    if kind.__module__ not in ("builtins", "__main__"):
        name = f"{kind.__module__}.{name}"
    try:
        message = str(error).strip()
    except Exception:  # a broken `__str__` leaves the type
        message = ""
    return f"{name}: {message}" if message else name


def task_file() -> str:
    return f"{os.environ['NOMAD_TASK_DIR']}/{FILE}"


def write(path: str, text: str) -> None:
    """Report a failure, unless an earlier one is reported. A full disk costs only the report."""
    if not text:
        return
    try:
        with open(path, "xb") as file:
            file.write(text.encode(errors="backslashreplace"))
    except OSError:
        return


def launcher_prefix(exit_code: int) -> str:
    return f"{OF_LAUNCHER}{exit_code}\n"


def write_as_launcher(exit_code: int, text: str = "") -> None:
    """Report a missing program, or that a signal has ended the program. This replaces any earlier report."""
    if "NOMAD_TASK_DIR" in os.environ:
        take(task_file())
        write(task_file(), launcher_prefix(exit_code) + text)


def take(path: str) -> str:
    """Remove a report, and return its text; empty if there is none."""
    try:
        with open(path, "rb") as file:
            data = file.read(4 * MAX_LENGTH)
        os.unlink(path)
    except OSError:
        return ""
    return bounded(data.decode(errors="replace"))


def _uncaught() -> "BaseException | None":
    """Python keeps the exception that has left the outermost frame. Test runners put others in the same place."""
    frames = getattr(sys, "last_traceback", None)
    return getattr(sys, "last_value", None) if frames is None or frames.tb_frame.f_back is None else None


def _watch_exit_message() -> "list[str]":
    """A list that gets the message of the `SystemExit` that ends the program.

    Python has no hook for that exception. But once no frame is left, it writes the message to `sys.stderr` in one call,
    and then a newline. Its only other output without a frame, a traceback, takes more calls for each line.
    """
    messages: list[str] = []
    earlier = ["\n", "\n"]
    original, get_frame = sys.stderr.write, sys._getframe

    def write(text: str) -> int:
        caller = get_frame().f_back
        while caller is not None and "write" in caller.f_code.co_name:  # a stream that copies to this one
            caller = caller.f_back
        if caller is None:
            if text == "\n" and earlier[0].endswith("\n"):
                messages[:] = earlier[1:]
            earlier[:] = earlier[1], text
        return original(text)

    sys.stderr.write = write  # type: ignore[method-assign]
    return messages


def _watch(path: str) -> None:
    pid = os.getpid()
    suffix = f".{pid}"
    if path.endswith(suffix):  # the process has replaced its program
        path = path[: -len(suffix)]
    os.environ[VARIABLE] = path + suffix
    take(path)
    messages = [] if sys.stderr is None else _watch_exit_message()

    def report() -> None:
        if os.getpid() != pid:  # a fork
            return
        of_child, error = take(path + suffix), _uncaught()
        if error is None:
            write(path, bounded("".join(messages)))
        else:
            write(path, of_child if of_child and type(error).__name__ in _LAUNCHER_ERRORS else summary(error))

    atexit.register(report)


def _import_hidden_module() -> None:
    """Import the `sitecustomize` that this copy hides, if there is one."""
    directory = os.path.dirname(__file__)
    position = sys.path.index(directory)
    copy = sys.modules.pop(__name__)
    del sys.path[position]
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
        sys.modules[__name__] = copy
    finally:
        sys.path.insert(position, directory)


if __name__ == "sitecustomize":
    if os.environ.get(VARIABLE):
        _watch(os.environ[VARIABLE])
    _import_hidden_module()
