"""Quotes the commands that orch prints for pasting into a POSIX shell."""

from __future__ import annotations


def shell_word(value: object) -> str:
    """The value as one word, for a message that shows only a part of a command."""
    import shlex  # at the top, this import would delay every run

    return shlex.quote(str(value))


def shell_command(start: str, /, *arguments: object, **flags: object) -> str:
    """The fixed words `start`, then the flags, then the arguments.

    A flag is a switch if its value is a boolean, is repeated for a tuple, and is left out if its value is empty.
    """
    words = [start]
    for keyword, value in flags.items():
        flag = "-" + keyword.replace("_", "-")
        if isinstance(value, bool):
            words.append(flag if value else f"{flag}=false")
        elif isinstance(value, tuple):
            words += (f"{flag} {shell_word(item)}" for item in value)
        elif value not in ("", None):
            words.append(f"{flag} {shell_word(value)}")
    if any(str(argument).startswith("-") and argument != "-" for argument in arguments):
        words.append("--")
    return " ".join((*words, *map(shell_word, arguments)))


def job_command(start: str, job_id: str, namespace: str, region: str = "") -> str:
    """A command that acts on a job, with the flags that find the job."""
    return shell_command(start, job_id, region=region, namespace="" if namespace in ("*", "default") else namespace)
