#!/usr/bin/env bash
# Set up, then run the checks and tests.
#
#   scripts/test.sh              static checks, the manual, the fast tests and the slow tests
#   scripts/test.sh --fast       without the slow tests; needs no root, and installs only into .venv
#   scripts/test.sh --extended   only the extended tests: a qemu guest, wine, peers, torch, long runs, whole grids, new simulation seeds,
#                                and the oldest and newest Python and Ray
#
# Skipped tests are listed with their reasons. Where the variable CI is set, an unexpected skip fails the run.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
tier=${1:-}
case $tier in
    "") scripts/setup.sh --test ;;
    --fast | --extended) scripts/setup.sh "$tier" ;;
    *) echo "usage: scripts/test.sh [--fast | --extended]" >&2; exit 2 ;;
esac
export PATH="$PWD/.venv/bin:$PATH"
pytest=(pytest -rfEs -p tests.support.skips)
[ -z "${CI:-}" ] || [ "$tier" = --fast ] || pytest+=(--strict-skips)
export CI=1  # property tests use fixed seeds
unset PYTHONDONTWRITEBYTECODE  # or every pytest worker compiles all test modules again
if [ "$tier" = --extended ]; then
    status=0
    pytest+=(-m extended --dist loadgroup --no-loadscope-reorder --verbose --verbose --durations=20)

    # Simulations have no deadlines, so they get the CPU time that the clusters leave.
    simulated=(tests/sim tests/guarantees)
    nice -n 19 "${pytest[@]}" -n 2 --timeout=14400 "${simulated[@]}" >.venv/simulations.log 2>&1 &
    simulations=$!
    trap 'kill $(jobs -pr) 2>/dev/null || true; cat .venv/simulations.log' EXIT

    # A cluster uses CPU time for as long as it exists, so more workers than cores only add work.
    "${pytest[@]}" -n 2 "${simulated[@]/#/--ignore=}" --junitxml=.venv/extended-tests.xml || status=1
    scripts/versions.sh oldest || status=1
    scripts/versions.sh newest || status=1
    echo "Waiting for the simulations, whose progress is in .venv/simulations.log"
    wait $simulations || status=1
    exit $status
fi

ruff check
ruff format --check

# The long static checks have no deadlines, so they get the CPU time that the tests leave while they wait.
nice -n 19 bash -ec '
    for platform in linux darwin win32; do mypy --platform $platform --cache-dir .mypy_cache/$platform; done
    lint-imports
    mkdocs build --strict --quiet --site-dir .venv/manual
' >.venv/static-checks.log 2>&1 &
static_checks=$!
trap 'kill $(jobs -pr) 2>/dev/null || true; cat .venv/static-checks.log' EXIT

# The reports in .venv have the duration of each test.
"${pytest[@]}" -m "not slow and not extended" -n 2 --junitxml=.venv/fast-tests.xml
[ -n "$(jobs -pr)" ] || wait $static_checks  # a check that has already failed ends the run here

# These start whole hosts, which need both cores: beside other tests, `orch up` takes minutes.
alone=(tests/cluster/test_readme.py tests/cluster/test_teams_guide.py tests/campaign/test_runs.py)

# Slow tests wait for much of their time, so two cores serve five workers; tests/conftest.py defines their lanes.
# A line for each slow test, so that a run that hangs or fails says where; a broken machine ends the run early.
[ "$tier" = --fast ] || "${pytest[@]}" -m "slow and not extended" -n 5 --dist loadgroup --no-loadscope-reorder \
    "${alone[@]/#/--ignore=}" --verbose --verbose --durations=20 --maxfail=10 --junitxml=.venv/slow-tests.xml
wait $static_checks
[ "$tier" = --fast ] || "${pytest[@]}" -m "not extended" "${alone[@]}" --verbose --verbose --durations=3
