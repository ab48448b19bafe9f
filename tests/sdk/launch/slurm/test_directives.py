"""`#SBATCH` lines as sbatch reads them, and Slurm's notations."""

import shlex
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.sdk.launch.slurm import values
from orch.sdk.launch.slurm.directives import GRAMMAR, BadLine, read_header
from orch.task.slurm.options import Unsupported
from tests.support.cases import cases


def read(text, *ignored):
    return {name: found.value for name, found in read_header(text, frozenset(ignored)).directives.items()}


@pytest.mark.parametrize(
    "line",
    [
        " --time=90",
        " --time 90",
        " -t 90",
        " -t90",
        "\t-t\t90  # 'late",
        "--time=90",
        ' --time="90"',
        " -t 5 -t 9'0'#x",
    ],
)
@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_the_spellings_of_a_directive(line, end):
    assert read(f"#!/bin/bash{end}#SBATCH{line}{end}date") == {"time": "90"}


@cases(
    "text, expected",
    an_abbreviation=("#SBATCH --job a --mem 1G --cpus-per-t=2", {"job-name": "a", "mem": "1G", "cpus-per-task": "2"}),
    a_synonym=("#SBATCH --tasks-per-node=2 --workdir=.", {"ntasks-per-node": "2", "chdir": "."}),
    joined_letters=("#SBATCH -QN2", {"quiet": "", "nodes": "2"}),
    protected_characters=(r"""#SBATCH -J "a #b" -o c\ \#d""", {"job-name": "a #b", "output": "c #d"}),
    the_later_one_wins=("#SBATCH -n 1\n\n  # note\n#SBATCH --ntasks=2", {"ntasks": "2"}),
    the_later_opposite_wins=("#SBATCH --no-requeue\n#SBATCH --requeue", {"requeue": ""}),
    a_command_ends_them=("#SBATCH -n 1\nset -e\n#SBATCH -n 2 --bad", {"ntasks": "1"}),
    disabled_lines=("##SBATCH -n 1\n# SBATCH -n 1\n #SBATCH -n 1\n#sbatch -n 1\n#SBATCH\n#SBATCH # -n 1", {}),
)
def test_a_header(text, expected):
    assert read(text) == expected


@cases(
    "line, error",
    ambiguous=("--cpus=2", "short for several options"),
    unknown=("--site-option=1", "-slurm-ignore site-option"),
    no_value=("--time", "--time needs a value"),
    a_comment_without_its_mark=("-n 4 cores", "'cores' is neither"),
    an_open_quote=("-J 'a", "not closed"),
    components=("hetjob", "heterogeneous"),
)
def test_a_bad_line_is_named(line, error):
    with pytest.raises(BadLine, match=f"line 2: .*{error}"):
        read(f"#!/bin/sh\n#SBATCH {line}")


def test_an_ignored_directive_may_be_unknown():
    assert read("#SBATCH --site-option 1\n#SBATCH -C fast -n 2", "site-option", "constraint") == {"ntasks": "2"}


@given(st.lists(st.sampled_from([*"\n\r\t -=#'\"\\Nnk1é\0", "#SBATCH", "--", "time", "exclusive"])))
def test_any_text_gives_known_directives_or_a_bad_line(parts):
    with suppress(BadLine):
        assert read("#SBATCH " + "".join(parts)).keys() <= GRAMMAR.names


@given(st.text(st.characters(exclude_characters="\r\n\\")))
def test_a_quoted_value_is_kept(value):
    assert read(f"#SBATCH -J {shlex.quote(value)} # note") == {"job-name": value}


@pytest.mark.parametrize(
    ("text", "minutes"),
    [
        ("90", 90),
        ("5:01", 6),
        ("1:30:00", 90),
        ("2-0", 2880),
        ("1-2:03", 1563),
        ("0-0:0:1", 1),
        ("0", 0),
        ("UNLIMITED", 0),
    ],
)
def test_times(text, minutes):
    assert values.seconds_of(text) == minutes * 60


def test_sizes_and_signals():
    assert list(map(values.mib_of, ["500", "4G", "4gb", "1T", "1025K"])) == [500, 4096, 4096, 1 << 20, 2]
    signals = list(map(values.signal_of, ["B:USR1@90", "SIGTERM", "12@5"]))
    assert signals == [("SIGUSR1", 90), ("SIGTERM", 60), ("SIGUSR2", 5)]


@pytest.mark.parametrize("parse", [values.seconds_of, values.mib_of, values.signal_of])
@pytest.mark.parametrize("text", ["", "1h", "1.5G", "1:2:3:4", "$LIMIT", "٣", "KILL"])
def test_other_notations_are_rejected(parse, text):
    with pytest.raises(Unsupported):
        parse(text)
