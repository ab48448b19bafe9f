#!/usr/bin/env bash
# Install Windows builds of Python, Java and orch's dependencies into .venv/windows, for the tests that run under wine.
# Needs micromamba, ld and the virtual environment. Safe to run again.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
target=$PWD/.venv/windows
version=$(.venv/bin/python -c 'import sys; print("%d.%d" % sys.version_info[:2])')  # pickled functions need the same
wanted=$version-$(cat requirements.lock tests/windows/setup.sh | sha256sum | cut -d' ' -f1)
[ "$(cat "$target/installed" 2>/dev/null)" != "$wanted" ] || exit 0

rm -rf "$target"
micromamba create --yes --quiet --prefix "$target/python" --platform win-64 --override-channels --channel conda-forge \
    "python=$version" openjdk >/dev/null
rm -rf "$target/python/lib"  # pip, in a directory that Windows cannot tell from Lib
rm -f "$target/python/DLLs/_wmi.pyd"  # crashes wine 8; Python works without it
.venv/bin/uv pip install --quiet --target "$target/python/Lib/site-packages" --python-platform x86_64-pc-windows-msvc \
    --python-version "$version" --only-binary :all: --require-hashes --requirements requirements.lock
.venv/bin/python -m compileall -q -j 0 "$target/python/Lib" >/dev/null || true  # some files are invalid on purpose

# Wheels that are written in Rust need this function, which wine 8 has under an older name.
printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$target/random.def"
ld -m i386pep --shared -e 0 -o "$target/python/bcryptprimitives.dll" "$target/random.def"
echo "$wanted" >"$target/installed"
