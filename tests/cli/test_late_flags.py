"""One of orch's flags after the program is an error that shows the corrected command."""

import shlex

import pytest


def commands(run, line):
    ran = run(*shlex.split(line))
    assert (ran.code, ran.out) == (125 if line.startswith("run") else 1, "")
    return [text.removeprefix("  orch ") for text in ran.err.splitlines() if text.startswith("  ")]


@pytest.mark.parametrize(
    ("line", "corrected"),
    [
        ("run t.py -gpus 1", "run -gpus 1 t.py"),
        ("run t.py -gpus=1", "run -gpus=1 t.py"),
        ("run python t.py -gpus 1", "run -gpus 1 python t.py"),
        ("run -cpus 2 t.py -detach a -env 'A=b c' --lr '$x'", "run -cpus 2 -detach -env 'A=b c' t.py a --lr '$x'"),
        ("run t.py -region eu -- -gpus 1", "run -region eu t.py -- -gpus 1"),
        ("run t.py -output", "run -output PATH t.py"),
        ("serve app.py -name chat -port 80", "serve -name chat -port 80 app.py"),
        ("var lock a/b backup -ttl 1m -v", "var lock a/b -ttl 1m backup -v"),
    ],
)
def test_the_flag_moves_before_the_program(run, line, corrected):
    assert commands(run, line)[0] == corrected


def test_the_error_shows_both_ways(run):
    assert run("run", "-cpus=2", "find", ".", "-name", "*.pt").err == (
        "Error: orch's flags go before the program, but this command has -name after the program. Write:\n"
        "  orch run -cpus=2 -name '*.pt' find .\n"
        "To pass -name to the program instead, put -- before the program:\n"
        "  orch run -cpus=2 -- find . -name '*.pt'\n"
    )


@pytest.mark.parametrize(
    "words", ["-token s3cret", "-token=s3cret", "--token s3cret", "--hf_token=s3cret", "-env HF_TOKEN=s3cret"]
)
@pytest.mark.parametrize("line", ["run t.py {} -gpus 1", "run -token s3cret t.py -gpus 1 {}"])
def test_no_token_is_shown(run, line, words):
    shown = commands(run, line.format(words))
    assert len(shown) == 2 and all("TOKEN" in command and "s3cret" not in command for command in shown)


@pytest.mark.parametrize(
    ("program", "line", "passed"),
    [
        ("orch", "{path} -early-return {echo} --verbose --token X -h", "--verbose --token X -h"),
        ("orch", "{path} -- {echo} -ttl 1", "-ttl 1"),
        ("orch", "@items.hcl {path} -- {echo} -ttl 1", "-ttl 1"),
        ("nomad", "{path} @items.hcl {echo} -ttl 1", "-ttl 1"),
    ],
)
def test_a_locked_program_gets_its_words(run, address, tmp_path, monkeypatch, program, line, passed):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "items.hcl").write_text('items { a = "b" }')
    words = line.format(path=f"late/{tmp_path.name}", echo="""sh -c 'echo "$*" > seen' sh""")
    assert run("var", "lock", "-address", address, *shlex.split(words), program=program).code == 0
    assert (tmp_path / "seen").read_text() == f"{passed}\n"
