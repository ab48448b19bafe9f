#!/usr/bin/env bash
# Prepare this checkout. Safe to run again.
#
#   scripts/setup.sh              a virtual environment in .venv with orch, which is all that the demo needs
#   scripts/setup.sh --fast       that, and the linters, also in .venv
#   scripts/setup.sh --test       that, and the system packages and programs of the slow tests
#   scripts/setup.sh --lane NAME  that, and what one lane of the extended tests needs
#   scripts/setup.sh --extended   that, for all lanes
#
# Needs bash and Python 3.14. The last three also need apt, and root or sudo if a system package is missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

say() { printf '\033[1m==>\033[0m %s\n' "$*" >&2; }
fail() { printf 'orch setup: %s\n' "$*" >&2; exit 1; }

as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi
}

find_python() {
    local version
    version=$(cat .python-version)
    "python$version" -c 'import sys; print(sys.executable)' 2>/dev/null ||
        fail "orch needs Python $version, the newest for which Ray is built. Install it, as with \`uv python install $version\`."
}

missing_packages() {
    # command or file that proves it, then the package that brings it
    local proof package
    while read -r proof package; do
        [ -z "$proof" ] || PATH=$PATH:/usr/sbin:/sbin command -v "$proof" >/dev/null || [ -e "$proof" ] || printf '%s ' "$package"
    done <<<"$1"
}

announce() {
    local missing
    missing=$(missing_packages "$1")
    [ -n "$missing" ] || return 0
    say "the slow tests need these system packages, which will be installed as root: $missing"
    say "Docker's package starts a daemon. All other programs go into .venv. 'scripts/test.sh' without a flag needs none of this."
    [ ! -t 0 ] || [ -n "${CI:-}" ] || read -r -p "Press Enter to continue, or Ctrl-C to stop. "
}

install_packages() {
    local missing
    missing=$(missing_packages "$1")
    [ -n "$missing" ] || return 0
    command -v apt-get >/dev/null || fail "these packages are missing, and there is no apt-get to install them: $missing"
    [ "$(id -u)" = 0 ] || command -v sudo >/dev/null || fail "root or sudo is needed to install: $missing"
    say "installing system packages"
    export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
    as_root apt-get update -qq
    # shellcheck disable=SC2086  # a list of words on purpose
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $missing >/dev/null
}

install_program() {
    # a program that has no package here, into .venv/programs/bin; $2 is the conda-forge package if its name differs
    local verb=create
    ! command -v "$1" >/dev/null && [ ! -x ".venv/programs/bin/$1" ] || return 0
    if ! command -v micromamba >/dev/null; then
        say "there is no micromamba to install $1: its tests are skipped"
        return
    fi
    [ ! -d .venv/programs/conda-meta ] || verb=install
    say "installing $1"
    # By default, micromamba unpacks its packages in the home directory.
    CONDA_PKGS_DIRS=$PWD/.venv/conda-packages \
        micromamba "$verb" --yes --quiet --prefix "$PWD/.venv/programs" --channel conda-forge "${2:-$1}" >/dev/null ||
        say "$1 could not be installed: its tests are skipped"
}

install_prometheus() {
    # Only the two programs of Debian's package, because installing the package would start a service.
    local programs=$PWD/.venv/programs/bin download
    ! command -v prometheus >/dev/null && [ ! -x "$programs/prometheus" ] || return 0
    say "installing prometheus"
    download=$(mktemp -d)
    mkdir -p "$programs"
    (
        cd "$download" &&
            { apt-get download -qq prometheus 2>/dev/null || { as_root apt-get update -qq && apt-get download -qq prometheus; }; } &&
            dpkg-deb --extract prometheus_*.deb . && cp usr/bin/prom* "$programs"
    ) || say "prometheus could not be installed: its tests are skipped"
    rm -rf "$download"
}

link_redis_server() {
    # Debian's package redis-server adds only this link and a service, which would take Ray's port 6379.
    mkdir -p .venv/programs/bin
    ln -sf "$(command -v redis-check-rdb)" .venv/programs/bin/redis-server
}

pip_install() {
    # Byte code is written at install time, whatever the environment says: without it every start is slow.
    env -u PYTHONDONTWRITEBYTECODE .venv/bin/python -m pip install --quiet --disable-pip-version-check "$@"
}

install_locked_packages() {
    # uv downloads and compiles in parallel, but does not read pip's configuration, which may name the only mirror.
    sed -n '/^uv==/,/[^\\]$/p' requirements.lock >.venv/uv-requirement.txt
    pip_install --require-hashes --requirement .venv/uv-requirement.txt
    if ! UV_SYSTEM_CERTS=1 .venv/bin/uv pip install --quiet --python .venv/bin/python --no-cache --compile-bytecode \
        --require-hashes --requirement requirements.lock; then
        say "uv could not install the packages: trying pip"
        pip_install --require-hashes --requirement requirements.lock
    fi
}

install_beside_lock() {
    sed -n 's/ *\\$//; /^[a-z].*==/p' requirements.lock >.venv/constraints.txt
    UV_SYSTEM_CERTS=1 .venv/bin/uv pip install --quiet --python .venv/bin/python --compile-bytecode \
        --constraint .venv/constraints.txt "$@"
}

install_poetry() {
    # In an environment of its own, because Poetry pins poetry-core.
    [ ! -x .venv/programs/bin/poetry ] || return 0
    say "installing poetry"
    UV_SYSTEM_CERTS=1 UV_TOOL_DIR=.venv/programs/tools UV_TOOL_BIN_DIR=.venv/programs/bin \
        .venv/bin/uv tool install --quiet --python "$python" --compile-bytecode "poetry>=2,<3"
}

install_page_frameworks() {
    # In a directory of their own, because the lock's versions would hold Gradio back. fastapi-offline has Swagger UI.
    say "installing Gradio, Streamlit and FastAPI"
    UV_SYSTEM_CERTS=1 .venv/bin/uv pip install --quiet --python .venv/bin/python --compile-bytecode --target .venv/pages \
        "gradio>=6" streamlit fastapi uvicorn fastapi-offline
}

install_gcs_emulator() {
    # conda-forge has no package of this program.
    [ ! -x .venv/programs/bin/fake-gcs-server ] || return 0
    say "building fake-gcs-server"
    GOBIN=$PWD/.venv/programs/bin CGO_ENABLED=0 go install github.com/fsouza/fake-gcs-server@v1.56.1 ||
        say "fake-gcs-server could not be built: its tests are skipped"
}

install_csi_specification() {
    # The last release with volume conditions, which plugins still report.
    local module=github.com/container-storage-interface/spec@v1.12.0 download
    [ ! -e .venv/protocols/csi.proto ] || return 0
    say "downloading the specification of CSI"
    download=$(mktemp -d)
    { (cd "$download" && GOPATH=$download GOMODCACHE=$download/modules go mod download -modcacherw "$module") &&
        install -D -m 644 "$download/modules/$module/csi.proto" .venv/protocols/csi.proto; } ||
        say "the specification of CSI could not be downloaded: its tests are skipped"
    rm -rf "$download"
}

is_needed() { [[ " $needs " == *" $1 "* ]]; }

make_environment() {
    # Debian's Python lacks pip without the package python3-venv. Unpacking the package with pip's wheel needs no root.
    local download apt
    if "$python" -c 'import ensurepip' 2>/dev/null; then
        "$python" -m venv .venv
        return
    fi
    "$python" -m venv --without-pip .venv
    download=$PWD/.venv/download
    mkdir -p "$download/lists/partial"
    apt=(apt-get -qq -o "Dir::State::Lists=$download/lists" -o "Dir::Cache=$download" -o APT::Sandbox::User="$(id -un)")
    (
        cd "$download" && { "${apt[@]}" update 2>/dev/null || true; } && "${apt[@]}" download python3-pip-whl &&
            dpkg-deb --extract python3-pip-whl_*.deb . && wheel=$(echo usr/share/python-wheels/pip-*.whl) &&
            ../bin/python "$wheel/pip" install --quiet --no-index --no-warn-script-location "$wheel"
    ) || { rm -rf .venv; fail "$python has no pip. Install the package python3-venv, and run this command again."; }
    rm -rf "$download"
}

# Each line has a command or a file that proves a package, and then that package.
TEST_PACKAGES="dockerd docker.io
runc runc
iptables iptables
/bin/busybox busybox-static
git git
ssh openssh-client
rsync rsync
curl curl
tinyproxy tinyproxy-bin
jq jq
podman podman
crun crun
conmon conmon
/usr/lib/podman/netavark netavark
/usr/lib/podman/aardvark-dns aardvark-dns
qemu-system-x86_64 qemu-system-x86
qemu-img qemu-utils
javac default-jdk-headless
cc gcc
/usr/include/stdio.h libc6-dev
cpio cpio
mkfs.ext4 e2fsprogs
go golang-go
fish fish
ip iproute2
/usr/lib/cni/bridge containernetworking-plugins
ps procps"
GUEST_PACKAGES="debootstrap debootstrap"
PROTOCOL_PACKAGES="protoc protobuf-compiler
/usr/include/google/protobuf/descriptor.proto libprotobuf-dev
/usr/share/grpc-proto grpc-proto"
WINE_PACKAGES="/usr/lib/wine/wine64 wine64
/usr/lib/wine/wineapploader wine
ld binutils"

python=$(find_python)
tier=${1:-}
packages=$TEST_PACKAGES
needs=""
case $tier in
    "" | --fast) packages="" ;;
    --test) ;;
    --lane) needs=$("$python" -m scripts.lanes --needs "${2:-}") ;;
    --extended) needs=$("$python" -m scripts.lanes | xargs "$python" -m scripts.lanes --needs) ;;
    *) fail "usage: scripts/setup.sh [--fast | --test | --lane NAME | --extended]" ;;
esac
! is_needed guest || packages+=$'\n'$GUEST_PACKAGES
! is_needed stores || packages+=$'\n'"go golang-go"
! is_needed protocols || packages+=$'\n'$PROTOCOL_PACKAGES
! is_needed redis || packages+=$'\n'"redis-check-rdb redis-tools"
! is_needed cpython_tests ||
    packages+=$'\n'"/usr/lib/python3.11/test/test_concurrent_futures.py libpython3.11-testsuite"
! is_needed wine || packages+=$'\n'$WINE_PACKAGES

version=$("$python" -c 'import sys; print(f"{sys.version_info[0]}.{sys.version_info[1]}")')

if [ -n "$packages" ]; then
    browser="chromium chromium"
    ! command -v google-chrome >/dev/null || browser=""
    announce "$packages"$'\n'"$browser"
    install_packages "$packages"
    # Ubuntu has no such package.
    install_packages "$browser" || say "no browser could be installed: the tests of the web pages are skipped"
fi

if [ ! -x .venv/bin/python ] || ! .venv/bin/python -c "import sys; sys.exit('$version' != '%d.%d' % sys.version_info[:2])"; then
    say "making a virtual environment with Python $version in .venv"
    rm -rf .venv
    make_environment
fi

wanted=$(cat requirements.lock pyproject.toml | sha256sum | cut -d' ' -f1)
if [ "$(cat .venv/orch-installed 2>/dev/null)" != "$wanted" ]; then
    say "installing Python packages (Ray is large: a minute or two)"
    install_locked_packages
    pip_install --no-deps --no-build-isolation --editable .
    echo "$wanted" >.venv/orch-installed
fi
if [ -n "$tier" ]; then
    install_program actionlint
    install_program biome biome=2.4.10  # another version may format differently
fi
if [ -n "$packages" ]; then
    install_program vault
    install_program consul
    if is_needed frameworks; then
        say "installing the frameworks of the examples (several GiB)"
        install_beside_lock --requirement examples/requirements.txt
    fi
    ! is_needed serve || install_beside_lock "ray[serve]" uvloop
    if is_needed llama; then
        install_program llama-server "llama.cpp=*=cpu*"
        install_beside_lock gguf huggingface-hub openai
    fi
    ! is_needed pages || install_page_frameworks
    ! is_needed poetry || install_poetry
    ! is_needed nomad || install_program nomad
    ! is_needed podman_plugin || install_program nomad-driver-podman
    ! is_needed protocols || install_csi_specification
    ! is_needed stores || { install_program rclone; install_program weed seaweedfs; install_gcs_emulator; }
    ! is_needed tofu || install_program tofu opentofu
    if is_needed tofu && [ -z "$(find .venv/programs/ -name 'terraform-provider-aws_*')" ]; then
        install_program terraform-provider-aws  # it is not installed in bin
    fi
    if is_needed wine; then
        say "installing Windows Python"
        tests/windows/setup.sh || say "Windows Python could not be installed: its tests are skipped"
    fi
    install_prometheus  # after micromamba, which creates no environment in a directory that has other files
    ! is_needed redis || link_redis_server
fi
env -u PYTHONDONTWRITEBYTECODE .venv/bin/python -m compileall -q orch
say "ready: .venv/bin/orch"
