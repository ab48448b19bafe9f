"""The `orch` program: runs one command line and reports errors without a traceback."""

from __future__ import annotations

import gc
import os
import sys
from contextlib import suppress
from pathlib import PurePath
from typing import Final

from orch.cli.display.terminal import Output
from orch.cli.failure import Failure
from orch.common import platform
from orch.model.errors import OrchError

__all__ = ["main", "run"]

VERSION: Final = ("-v", "-version", "--version")
INTERRUPTED: Final = 130


def run() -> None:
    """Entry point. Invoked as `nomad` through a symlink, the program uses that name."""
    gc.set_threshold(100_000)  # most commands exit before there is garbage to collect
    if platform.WINDOWS:
        platform.terminal.enable_sequences()
    if "COMP_LINE" in os.environ:
        from orch.cli.completion import complete

        with suppress(BrokenPipeError):
            Output(sys.stdout).write("\n".join(complete(os.environ["COMP_LINE"])) + "\n")
        _exit(0)
    _exit(main(tuple(sys.argv[1:]), program="nomad" if PurePath(sys.argv[0]).stem == "nomad" else "orch"))


def _exit(code: int) -> None:
    """Exit without interpreter shutdown, which takes a fifth of a short command's time."""
    with suppress(BrokenPipeError):  # the reader, such as `head`, closed the pipe
        Output(sys.stdout).flush()
        Output(sys.stderr).flush()
    os._exit(code)


def main(words: tuple[str, ...], *, program: str = "orch") -> int:
    """Run one command line and return its exit code."""
    # Imported only after `run` has raised the collector's threshold, or else these imports would trigger collections.
    from click.exceptions import Exit

    from orch.cli.app import node

    if words and words[0] in VERSION:
        words = ("version", *words[1:])
    elif words[:1] == ("help",):
        words = (*words[1:], "-h")
    root = node("")
    try:
        with root.make_context(program, list(words), max_content_width=100) as context:
            return root.invoke(context) or 0
    except Exit as stop:
        return stop.exit_code
    except Failure as error:
        return _report(str(error), error.code)
    except OrchError as error:
        return _report(f"Error: {error}")
    except KeyboardInterrupt:
        return INTERRUPTED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # the final flush must not fail again
        return 1
    except Exception as error:
        if os.environ.get("ORCH_DEBUG"):
            raise
        return _report(
            f"Error: {type(error).__name__}: {error}\nThis is a bug in orch. Set ORCH_DEBUG=1 for a traceback."
        )


def _report(text: str, code: int = 1) -> int:
    if text:
        Output(sys.stderr).write(text + "\n")
    return code
