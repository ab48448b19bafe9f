"""Fixed seeds. `python -m tests.sdk.launch.oracle` tries new seeds."""

import pytest

from tests.sdk.launch.oracle.generate import (
    EDITED_CODE_SEEDS,
    EXECUTOR_SEEDS,
    KEPT_SEEDS,
    KEPT_STATE_SEEDS,
    WORKER_END_SEEDS,
    generate,
)
from tests.sdk.launch.oracle.report import check
from tests.sdk.launch.oracle.testbed import open_testbed
from tests.support.marks import needs_isolation
from tests.support.programs import program

REGRESSIONS = {
    655: "leftover process after os.setsid",
    174: "leftover in the shared memory",
    1932: "leftover in the working directory",
    124: "link to the volume, with the output 'runs/sweep'",
    2149: "append out/a.txt",
    14: "class attribute from machine, alias",
    1919: "global from machine, setattr",
    1295: "global from machine, helper",
    146: "global from volume, no change",
    91: "global from run's variable, no change",
    51: "global from constant, no change",
    117: "derived global from caller's arguments",
    49: "submodule that another module imported",
    3: "download elsewhere",
    1: "absolute link out/",
    30: "delete out/",
    1989: "edited upload",
    1996: "Ctrl-C",
    26: "git show HEAD:stable.txt",
    581: "git archive",
    2100: "git rev-list",
    1371: "input: inherited partly read pipe",
    300: "input: inherited partly read file with no read",
    2384: "input: slow",
    2387: "a run upgrades with pip",
    110: "a run patches",
    925: "poetry.lock: path",
    1134: "poetry.lock: explicit source",
    630: "poetry.lock: source by extra",
    435: 'poetry.lock: platform = "!=win32"',
    921: 'poetry.lock: python = ">',
    1381: 'poetry: python = "~3.6 || ~3.7"',
    3224: "poetry: version ~1.0 || ~2.0",
}
"""Seeds on which release 0.4.0 fails, each with the feature that shows the fault."""
NEIGHBOURS = {
    10051: "a call beyond the time limit",
    10091: "together exceed the time limit",
    10211: "a result beyond the memory",
    10451: "an argument beyond the memory",
}
"""Seeds with kept calls that must not fail, each with the call beside them."""
SAMPLE = (
    *NEIGHBOURS,
    *range(33),
    *KEPT_SEEDS[:6],
    *EDITED_CODE_SEEDS[:6],
    *KEPT_STATE_SEEDS[:6],
    *WORKER_END_SEEDS[1:3],
    *(seed for seeds in EXECUTOR_SEEDS for seed in seeds[:3]),
)


def _parameter(seed):
    case = generate(seed)
    given = case.option("input")
    is_extended = case.kind == "poetry" or (given and given.delay)
    return pytest.param(case, id=f"{seed}-{case.kind}", marks=[pytest.mark.extended] if is_extended else [])


@pytest.fixture(scope="module")
def bed(tmp_path_factory):
    with open_testbed(tmp_path_factory.mktemp("oracle")) as opened:
        yield opened


@pytest.mark.slow
@needs_isolation
@pytest.mark.parametrize("case", [_parameter(seed) for seed in sorted({*REGRESSIONS, *SAMPLE})])
def test_a_run_gives_the_local_result_or_names_the_difference(bed, case):
    if case.kind == "poetry":
        program("poetry")
    if failure := check(bed, case, shrinks=False):
        pytest.fail(failure, pytrace=False)


def test_the_regression_seeds_still_have_their_features():
    for seed, label in (REGRESSIONS | NEIGHBOURS).items():
        labels = [feature.label for feature in generate(seed).features]
        assert any(label in one for one in labels), f"a generator has changed: replace seed {seed} for {label!r}"
