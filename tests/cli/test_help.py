"""`-h` fits one screen, and `--help` has everything."""

import pytest


@pytest.mark.parametrize(("command", "rare"), [((), "\n  operator "), (("run",), "-stall-timeout")])
def test_only_orchs_short_flag_is_brief(run, command, rare):
    brief = run(*command, "-h")
    lines = brief.out.splitlines()
    assert brief.code == 0 and len(lines) < 24 and max(map(len, lines)) <= 80 and rare not in brief.out
    assert rare in run(*command, "--help").out


def test_nomads_short_flag_gives_the_whole_help(run):
    assert "\n  operator " in run("-h", program="nomad").out


def test_a_word_of_another_tool_leads_to_the_command(run):
    assert "Did you mean 'ls'?" in run("squeue").err
    assert "'ls'" not in run("squeue", program="nomad").err + run("job", "squeue").err
