#!/usr/bin/env bash
# Set up, then run the checks and tests.
#
#   scripts/test.sh              static checks, the manual, the fast tests and the slow tests
#   scripts/test.sh --fast       without the slow tests; needs no root, and installs only into .venv
#   scripts/test.sh --lane NAME  one lane of the extended tests; `python3 -m scripts.lanes` lists the lanes
#   scripts/test.sh --extended   all lanes, one after another
#
# Skipped tests are listed with their reasons. Where the variable CI is set, an unexpected skip fails the run.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
tier=${1:-}
case $tier in
    "") scripts/setup.sh --test ;;
    --fast) scripts/setup.sh --fast ;;
    --lane) scripts/setup.sh --lane "${2:-}" ;;
    --extended)
        scripts/setup.sh
        failed=""
        for lane in $(.venv/bin/python -m scripts.lanes); do scripts/test.sh --lane "$lane" || failed+=" $lane"; done
        [ -z "$failed" ] || { echo "These lanes failed:$failed" >&2; exit 1; }
        exit
        ;;
    *) echo "usage: scripts/test.sh [--fast | --lane NAME | --extended]" >&2; exit 2 ;;
esac
export PATH="$PWD/.venv/bin:$PATH"
skips=(-p tests.support.skips)
[ -z "${CI:-}" ] || [ "$tier" = --fast ] || skips+=(--strict-skips)
pytest=(pytest -rfEs "${skips[@]}")
export CI=1  # property tests use fixed seeds
unset PYTHONDONTWRITEBYTECODE  # or every pytest worker compiles all test modules again
if [ "$tier" = --lane ]; then
    reports=("${skips[@]}" --junitxml=".venv/lane-$2.xml")
    case $2 in
        oldest | newest) exec scripts/versions.sh "$2" "${reports[@]}" -m "not extended" --group ray --verbose ;;
        newest-fast) exec scripts/versions.sh newest "${reports[@]}" -m "not slow and not extended" -n 2 ;;
        guarantees | sequences | walks | simulations) pytest+=(-n 2) ;;  # the clusters of the other lanes need both cores
    esac
    exec "${pytest[@]}" --lane="$2" --verbose --verbose --durations=10 --junitxml=".venv/lane-$2.xml"
fi

ruff check
ruff format --check

# The long static checks have no deadlines, so they get the CPU time that the tests leave while they wait.
nice -n 19 bash -ec '
    for platform in linux darwin win32; do mypy --platform $platform --cache-dir .mypy_cache/$platform; done
    lint-imports
    mkdocs build --strict --site-dir .venv/manual
' >.venv/static-checks.log 2>&1 &
static_checks=$!
trap 'kill $(jobs -pr) 2>/dev/null || true; cat .venv/static-checks.log' EXIT

# The reports in .venv have the duration of each test.
"${pytest[@]}" -m "not slow and not extended" -n 2 --junitxml=.venv/fast-tests.xml
[ -n "$(jobs -pr)" ] || wait $static_checks  # a check that has already failed ends the run here

# These start whole hosts, which need both cores: beside other tests, `orch up` takes minutes.
alone=(tests/cluster/test_readme.py tests/cluster/test_teams_guide.py tests/cluster/test_previous_release.py tests/campaign/test_runs.py)

# Slow tests wait for much of their time, so two cores serve five workers; tests/conftest.py defines their groups.
# A line for each slow test, so that a run that hangs or fails says where; a broken machine ends the run early.
[ "$tier" = --fast ] || "${pytest[@]}" -m "slow and not extended" -n 5 --dist loadgroup --no-loadscope-reorder \
    "${alone[@]/#/--ignore=}" --verbose --verbose --durations=20 --maxfail=10 --junitxml=.venv/slow-tests.xml
wait $static_checks
[ "$tier" = --fast ] || "${pytest[@]}" -m "not extended" "${alone[@]}" --verbose --verbose --durations=3
