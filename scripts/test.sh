#!/usr/bin/env bash
# Set up, then run the checks and tests.
#
#   scripts/test.sh              static checks, the manual, the fast tests and the slow tests
#   scripts/test.sh --fast       without the slow tests, which need Ray, docker or other daemons
#   scripts/test.sh --extended   only the extended tests: a qemu guest, wine, peers, torch, long runs and new simulation seeds
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
tier=${1:-}
case $tier in
    "" | --fast) scripts/setup.sh --test ;;
    --extended) scripts/setup.sh --extended ;;
    *) echo "usage: scripts/test.sh [--fast | --extended]" >&2; exit 2 ;;
esac
export PATH="$PWD/.venv/bin:$PATH"
export CI=1  # property tests use fixed seeds
[ "$tier" != --extended ] || exec pytest -m extended --verbose --verbose

ruff check
ruff format --check
# mypy uses one core, so the platforms are checked side by side; xargs fails if any check fails.
printf '%s\n' linux darwin win32 | xargs -P 3 -I {} mypy --platform {} --cache-dir .mypy_cache/{}
lint-imports
mkdocs build --strict --quiet --site-dir .venv/manual
pytest -m "not slow and not extended" -n 2
# A line for each slow test, so that a run that hangs or fails says where; a broken machine ends the run early.
[ "$tier" = --fast ] || pytest -m "slow and not extended" -n 2 --dist loadgroup --verbose --verbose --durations=20 --maxfail=10
