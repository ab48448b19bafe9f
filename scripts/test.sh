#!/usr/bin/env bash
# Set up, then run the checks and tests.
#
#   scripts/test.sh              static checks, the fast tests, and the main jobs on a real Ray cluster;
#                                needs no root, and installs only into .venv
#   scripts/test.sh --fast       without the Ray cluster
#   scripts/test.sh --full       also the slow tests, which need root and system packages
#   scripts/test.sh --slow       only what --full adds
#   scripts/test.sh --lane NAME  one lane of the extended tests; `python3 -m scripts.lanes` lists the lanes
#   scripts/test.sh --extended   all lanes, one after another
#
# Skipped tests are listed with their reasons. Where the variable CI is set, an unexpected skip fails the slow
# tests and the lanes.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
tier=${1:-}
case $tier in
    "" | --fast) scripts/setup.sh --fast ;;
    --slow) scripts/setup.sh --test ;;
    --full)
        scripts/setup.sh --test  # first, because it may ask for confirmation
        scripts/test.sh
        exec scripts/test.sh --slow
        ;;
    --lane) scripts/setup.sh --lane "${2:-}" ;;
    --extended)
        scripts/setup.sh
        failed=""
        for lane in $(.venv/bin/python -m scripts.lanes); do scripts/test.sh --lane "$lane" || failed+=" $lane"; done
        [ -z "$failed" ] || { echo "These lanes failed:$failed" >&2; exit 1; }
        exit
        ;;
    *) echo "usage: scripts/test.sh [--fast | --full | --slow | --lane NAME | --extended]" >&2; exit 2 ;;
esac
export PATH="$PWD/.venv/bin:$PATH"
skips=(-p tests.support.skips)
[ -z "${CI:-}" ] || [ "$tier" = "" ] || [ "$tier" = --fast ] || skips+=(--strict-skips)
pytest=(pytest -rfEs "${skips[@]}")
export CI=1  # property tests use fixed seeds
unset PYTHONDONTWRITEBYTECODE  # or every pytest worker compiles all test modules again
if [ "$tier" = --lane ]; then
    reports=("${skips[@]}" --junitxml=".venv/lane-$2.xml")
    case $2 in
        oldest | newest) exec scripts/versions.sh "$2" "${reports[@]}" --lane="$2" --verbose ;;
        guarantees | sequences | walks | simulations) pytest+=(-n 2) ;;  # the clusters of the other lanes need both cores
    esac
    exec "${pytest[@]}" --lane="$2" --verbose --verbose --durations=10 --junitxml=".venv/lane-$2.xml"
fi

fast=(-m "not slow and not extended" -n 2)
main_jobs=tests/cluster/test_main_jobs.py
skipped=.venv/skipped-files.txt

if [ "$tier" = --slow ]; then
    # Some fast tests need a system package, which the first tier may have lacked.
    [ ! -s $skipped ] || xargs "${pytest[@]}" "${fast[@]}" <$skipped

    # These start whole hosts, which need both cores: beside other tests, `orch up` takes minutes.
    alone=(tests/cluster/test_{readme,teams_guide,previous_release}.py)

    # Slow tests wait for much of their time, so two cores serve five workers; tests/conftest.py defines their groups.
    # A line for each slow test, so that a run that hangs or fails says where; a broken machine ends the run early.
    "${pytest[@]}" -m "slow and not extended" -n 5 --dist loadgroup --no-loadscope-reorder "${alone[@]/#/--ignore=}" \
        --ignore=$main_jobs --verbose --verbose --durations=20 --maxfail=10 --junitxml=.venv/slow-tests.xml
    exec "${pytest[@]}" -m "not extended" "${alone[@]}" --verbose --verbose --durations=3
fi

ruff check
ruff format --check

# The long static checks have no deadlines, so they get the CPU time that the tests leave while they wait.
nice -n 19 bash -ec '
    for platform in linux darwin win32; do mypy --platform $platform --cache-dir .mypy_cache/$platform; done
    lint-imports
    python -m scripts.docs.website
' >.venv/static-checks.log 2>&1 &
static_checks=$!
trap 'kill $(jobs -pr) 2>/dev/null || true; cat .venv/static-checks.log' EXIT

# The reports in .venv have the duration of each test.
"${pytest[@]}" "${fast[@]}" --list-skipped-files=$skipped --junitxml=.venv/fast-tests.xml
[ "$tier" = --fast ] || "${pytest[@]}" $main_jobs --verbose --verbose
wait $static_checks
trap - EXIT
cat .venv/static-checks.log - <<'END'

Passed. `scripts/test.sh --full` adds the slow tests: containers, VMs, isolation, networks, the web UI in a browser,
failures of hosts, and an upgrade from the previous release. It needs root, and installs Docker, QEMU and other packages.
END
