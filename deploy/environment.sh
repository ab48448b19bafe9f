#!/bin/sh
# Create /opt/orch, a virtual environment with the Python that orch needs. Safe to run again.
#
# Debian 12 and Ubuntu 24.04 have no package of that Python. If PATH has none either, uv downloads a build into
# /opt/orch-python, and verifies its checksum. /opt/orch-constraints.txt pins uv, and so the build.
# The arguments are options with which pip finds uv, such as --no-index --find-links DIRECTORY.
set -eu
version=3.14

if [ -e /opt/orch/bin/python ]; then
    case $(/opt/orch/bin/python -V) in "Python $version."*) exit 0 ;; esac
    echo "/opt/orch does not have Python $version: stop orch and Ray on all hosts, move /opt/orch away, and repeat" >&2
    exit 1
fi

if ! python=$(command -v python$version); then
    tools=$(mktemp -d)
    trap 'rm -rf "$tools"' EXIT
    python3 -m venv "$tools"
    "$tools/bin/pip" install -c /opt/orch-constraints.txt "$@" uv
    # Not in root's home directory, because tasks run this Python as other users.
    export UV_PYTHON_INSTALL_DIR=/opt/orch-python UV_NO_CACHE=1 UV_NO_CONFIG=1 UV_SYSTEM_CERTS=1
    "$tools/bin/uv" python install --no-bin $version
    python=$("$tools/bin/uv" python find --no-project --system --managed-python $version)
fi
"$(realpath "$python")" -m venv /opt/orch
