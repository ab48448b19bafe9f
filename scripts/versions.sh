#!/usr/bin/env bash
# Test the ends of the ranges in pyproject.toml. Each end is a lane of `scripts/test.sh`.
#
#   scripts/versions.sh oldest PYTEST_ARGUMENTS   on the oldest Python with the oldest Ray
#   scripts/versions.sh newest PYTEST_ARGUMENTS   on the newest Python with the newest Ray
#
# Needs micromamba, and .venv from scripts/setup.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
end=${1:-}
case $end in
    oldest) resolution=lowest-direct ;;
    newest) resolution=highest ;;
    *) echo "usage: scripts/versions.sh oldest | newest PYTEST_ARGUMENTS" >&2; exit 2 ;;
esac
shift
command -v micromamba >/dev/null || { echo "scripts/versions.sh needs micromamba to install Python" >&2; exit 1; }

python_range=$(sed -n 's/^requires-python = "\(.*\)"/\1/p' pyproject.toml)
ray_range=$(sed -n 's/^ *"\(ray>=.*\)",/\1/p' pyproject.toml)
[ "$end" = newest ] || python_range="=$(grep -o '[0-9.]\+' <<<"$python_range" | head -1)"
prefix=$PWD/.venv/versions/$end
install=(.venv/bin/uv pip install --quiet --python "$prefix/bin/python" --compile-bytecode)
export UV_SYSTEM_CERTS=1
[ -x "$prefix/bin/python" ] || micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "python$python_range" >/dev/null
"${install[@]}" --require-hashes --requirement requirements.lock
ray=$(.venv/bin/uv pip compile --quiet --python "$prefix/bin/python" --no-deps --no-annotate --no-header --resolution $resolution - <<<"$ray_range")
"${install[@]}" "$ray"
"${install[@]}" --no-deps --no-build-isolation --editable .

export PATH="$prefix/bin:$PATH:$PWD/.venv/programs/bin" CI=1
unset PYTHONDONTWRITEBYTECODE
python -m compileall -q orch
echo "Testing $(python --version) with $ray"
exec pytest -rfEs "$@"
