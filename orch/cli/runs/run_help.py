"""The help of `orch run`: one screen for `-h`, and the headings under which `-help` lists all flags."""

from __future__ import annotations

from typing import Final, get_args

from orch.cli.flags import Flag
from orch.model.jobs.setting import Section

_OTHERS: Final = "Other options for a script or a command"
_BRIEF: Final = """\
Usage: {program} run [options] <program> [<args>]
       {program} run [options] <job file>

Upload this directory, run a program there on the cluster, and show its output.
orch's flags end at the program: {program} run -gpus 1 python train.py --lr 0.1

Resources  -gpus 1, -gpus A100:1   -cpus 4   -memory 16GiB   -time-limit 2d
Packages   -requirements FILE   -pip NAME   -project DIR   -image IMAGE
Variables  -env NAME[=VALUE]   -env-file FILE   -secret NAME
Upload     -include PATH   also upload an ignored path, or a credential file
           -root ..        upload the whole project from its subdirectory
Results    -output PATH    download this file or directory at the end
           -checkpoint DIR keep this directory for a retry or -resume JOB
Scale      -nodes 2        run on several nodes   -array 0-99  once per index
Defaults   -profile NAME   choose a profile of [tool.orch] in pyproject.toml
Control    -detach         print the run's ID and exit   -name NAME  -retries N
Debug      -keep-on-failure 30m   hold a failed run, so that you can enter it
Again      -in RUN         send the changed files to a run, and start there
Schedule   -cron '0 2 * * *' -name nightly

`{program} run -help` describes all flags, also those for job files.
"""


def brief(program: str) -> str:
    """The help that fits 24 lines of 80 columns."""
    return _BRIEF.format(program=program)


def by_purpose(flags: tuple[Flag, ...]) -> list[Flag]:
    """The flags with their headings, in the order of the headings."""
    headings = get_args(Section)
    titled = [flag if flag.section in headings else flag._replace(section=_OTHERS) for flag in flags]
    return sorted(titled, key=lambda flag: (*headings, _OTHERS).index(flag.section))
