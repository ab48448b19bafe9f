"""Reads the variables of `-env-file`, in the format of python-dotenv. Only that flag imports this module."""

from __future__ import annotations

import io
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from dotenv.parser import Binding, parse_stream

from orch.cli.failure import Failure
from orch.task.user_text import NotText, decode_text

_NAME: Final = re.compile(r"[A-Za-z_][\w.-]*")
"""Stricter than python-dotenv, to which a line of an unquoted key in base64 is a name."""
_DOUBLE_QUOTED: Final = re.compile(r'[^=]*=\s*"')


def read_env_file(path: str, environment: Mapping[str, str]) -> dict[str, str]:
    """Raises: Failure."""
    try:
        return parse(decode_text(Path(path).read_bytes(), f"the -env-file {path}"), environment)
    except OSError as error:
        raise Failure(f"Error: cannot read the -env-file {path}: {(error.strerror or '').lower()}") from None
    except NotText as error:
        raise Failure(f"Error: {error}") from None
    except ValueError as error:
        raise Failure(f"Error: the -env-file {path}, {error}") from None


def parse(text: str, environment: Mapping[str, str]) -> dict[str, str]:
    """A name without a value is read from `environment`. Errors show no value, which may be a secret.

    Raises: ValueError.
    """
    variables = {}
    for binding in parse_stream(io.StringIO(text, newline=None)):
        if binding.error:
            raise _invalid(binding, "expected NAME=value, with both quotes around the whole of a quoted value")
        if binding.key is None:
            continue
        if not _NAME.fullmatch(binding.key):
            raise _invalid(binding, "expected NAME=value")
        value = environment.get(binding.key) if binding.value is None else _value_of(binding)
        if value is None:
            raise _invalid(binding, "the line has no =, and names no variable of this shell")
        if "\0" in value:
            raise _invalid(binding, "a variable cannot hold a NUL character")
        variables[binding.key] = value
    return variables


def _value_of(binding: Binding) -> str | None:
    r"""In double quotes `\$` is a dollar sign, as in a shell. python-dotenv lacks that escape."""
    written = binding.original.string
    if not _DOUBLE_QUOTED.match(written):
        return binding.value
    plain = re.sub(r"(\\\\)|\\(\$)", r"\1\2", written)
    return next(parse_stream(io.StringIO(plain))).value


def _invalid(binding: Binding, problem: str) -> ValueError:
    """A binding starts with the blank lines above it."""
    written, first_line = binding.original
    blank = written.removesuffix(written.lstrip())
    line = first_line + blank.count("\n")
    return ValueError(f"line {line}: {problem}")
