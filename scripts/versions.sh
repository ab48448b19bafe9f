#!/usr/bin/env bash
# Test the oldest Ray that pyproject.toml allows, or the newest that is published. Each is a lane of `scripts/test.sh`.
# The lock is ignored: all other packages are the newest that fit, as a user's installation gets them.
#
#   scripts/versions.sh oldest PYTEST_ARGUMENTS   with the oldest Ray
#   scripts/versions.sh newest PYTEST_ARGUMENTS   with the newest Ray
#
# Needs .venv from scripts/setup.sh.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
end=${1:-}
case $end in
    oldest) resolution=lowest-direct ;;
    newest) resolution=highest ;;
    *) echo "usage: scripts/versions.sh oldest | newest PYTEST_ARGUMENTS" >&2; exit 2 ;;
esac
shift

ray_range=$(sed -n 's/^ *"\(ray>=.*\)",/\1/p' pyproject.toml)
prefix=$PWD/.venv/versions/$end
install=(.venv/bin/uv pip install --quiet --python "$prefix/bin/python" --compile-bytecode)
export UV_SYSTEM_CERTS=1
[ -x "$prefix/bin/python" ] || .venv/bin/uv venv --quiet --python .venv/bin/python "$prefix"
ray=$(.venv/bin/uv pip compile --quiet --python "$prefix/bin/python" --no-deps --no-annotate --no-header --resolution $resolution - <<<"$ray_range")
"${install[@]}" --upgrade "$ray" --editable ".[test]"

export PATH="$prefix/bin:$PATH:$PWD/.venv/programs/bin" CI=1
unset PYTHONDONTWRITEBYTECODE
python -m compileall -q orch
echo "Testing $(python --version) with $ray"
exec pytest -rfEs "$@"
