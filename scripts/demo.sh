#!/usr/bin/env bash
# Start a cluster on this machine, and show a service, a sweep, and a model's life: data, training, evaluation, a request.
# Needs no root. Installs only into .venv.
#
#   scripts/demo.sh           ends the cluster and its tasks at the end
#   scripts/demo.sh --keep    leaves the cluster running until Ctrl-C
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
scripts/setup.sh
port=${ORCH_DEMO_PORT:-4646}
export PATH="$PWD/.venv/bin:$PATH" ORCH_ADDR="http://127.0.0.1:$port" ORCH_CONTEXT=none
work=$(mktemp -d)
cluster=""

title() { printf '\n\033[1m==> %s\033[0m\n' "$*"; }
show() { printf '\033[2m$ %s\033[0m\n' "$*" >&2; "$@"; }

finish() {
    status=$?
    trap - EXIT
    if [ -n "$cluster" ]; then
        title "ending the cluster and all its tasks"
        kill -TERM "$cluster" 2>/dev/null && wait "$cluster" || true
    fi
    rm -rf "$work"
    exit "$status"
}
trap finish EXIT
trap 'exit 130' INT TERM

wait_for() { # what, command...
    local what=$1 deadline=$((SECONDS + 120))
    shift
    until "$@" >/dev/null 2>&1; do
        if [ $SECONDS -ge $deadline ] || ! kill -0 "$cluster" 2>/dev/null; then
            cat "$work/cluster.log" >&2
            echo "waited in vain for $what" >&2
            exit 1
        fi
        sleep 0.2
    done
}

title "starting a cluster: Ray, a server, a scheduler and a node"
orch dev -temporary -http-port "$port" >"$work/cluster.log" 2>&1 &
cluster=$!
wait_for "the cluster" grep -q '^ready' "$work/cluster.log"
grep '^ready' "$work/cluster.log"

title "orch.submit: a service of three processes, from a job file"
show python -c 'import orch; orch.submit("examples/workers.hcl").wait("running", timeout=60)'
show orch status

title "map: one durable call for each learning rate"
sed -n '/^@orch.function/,$p' examples/sweep.py
show python examples/sweep.py

title "data: a run publishes a data set under a name"
cp -r examples/lifecycle "$work/project"
cd "$work/project"
show orch run -publish points:data prepare.py </dev/null

title "training: a run reads that data set, and saves checkpoints"
job=$(show orch run -detach -input points:data -checkpoint saved -publish line:out train.py </dev/null)
has_reached() { grep -q "step $1:" <<<"$(orch job logs "$job")"; }
wait_for "the third step" has_reached 3
show orch job logs "$job"

title "draining the node interrupts the run"
node=$(orch node status -quiet)
show orch node drain -enable -force -yes "$node"

title "the node returns, and the run continues from its checkpoint"
show orch node eligibility -enable "$node"
show python -c "import orch; orch.job('$job').wait('complete', timeout=120)"
show orch job logs "$job"

title "evaluation: a run reads the model that the training has published"
show orch run -input points:data -input line:weights evaluate.py </dev/null
show orch data list

title "serving: the model gets a URL, and answers a request"
# Only root can give a replica a network of its own. In the host's network, local accounts reach this toy model's port.
url=$(show orch serve -name line -network host -replicas 0..2 -input line:weights server.py)
token=$(show orch endpoint token line demo)
TOKEN=$token no_proxy=127.0.0.1 show python -c "import os; from urllib.request import Request, urlopen
print(urlopen(Request('$url/2', headers={'Authorization': 'Bearer ' + os.environ['TOKEN']})).read().decode())"
show orch endpoint list

if [ "${1:-}" = --keep ]; then
    title "the cluster keeps running until Ctrl-C; \`orch ui -address $ORCH_ADDR\` opens the web UI"
    wait "$cluster"
fi
