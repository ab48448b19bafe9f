## exit_codes
status small -- sh -c 'exit 7'
#> 7
status small -- sh -c 'kill -KILL $$'
#> 137
status small -- absent-program
#> 127
status small absent.py
#> 125
status small -time-limit 1s -- sleep 100
#> 124
status small -output absent -- true
#> 1

## invalid_run
status small -priority 1000 -- true
#> 125
status small -node-pool absent -- true
#> 125

## own_flags
echo 'import sys; print(*sys.argv[1:])' > show.py
small show.py --name a --resume b --group c --exclude d --python e --disk f --timeout g --max-parallel h --array i --extra j
#> --name a --resume b --group c --exclude d --python e --disk f --timeout g --max-parallel h --array i --extra j

## inline_metadata
cat > script.py <<END
# /// script
# requires-python = ">=3.9"
# dependencies = []
# ///
import importlib.util
print(importlib.util.find_spec("numpy"))
END
small script.py
#> None

## python_version
echo 3 > .python-version
echo 'import numpy; print(numpy.arange(3).sum())' > script.py
small script.py
#> 3

## git
touch notes.txt
commit_all "Add notes"
small -- git log -1 --format=%s
#> Add notes

## list_files
echo 'from pathlib import Path; print(*filter(Path.is_file, Path().rglob("*")))' > listing.py
commit_all "Add a script"
small listing.py
#> listing.py

## environment
small -- sh -c 'id -un; umask; printenv NOMAD_TASK_NAME NOMAD_MEMORY_LIMIT OMP_NUM_THREADS; test -w . -a -w "$HOME" -a -w "$ORCH_CHECKPOINT_DIR"'
#> nobody
#> 0022
#> main
#> 256
#> 1

## background
small -- sh -c 'sleep 10000 & echo finished'
#> finished

## stop_trap
echo 'trap "echo saved; exit" INT; echo ready; sleep 1000 & wait' > work.sh
job=$(small -detach -- sh work.sh)
until orch job logs "$job" | grep ready >&2; do sleep 0.1; done
orch job stop "$job" >&2
until orch job logs "$job" | grep -o saved; do sleep 0.1; done
#> saved

## ctrl_c
python - <<END
import signal, subprocess
signal.signal(signal.SIGINT, signal.default_int_handler)
run = subprocess.Popen(["orch", "run", "--", "sh", "-c", "echo; sleep 1000"], stdout=subprocess.PIPE)
run.stdout.read(1)
run.send_signal(signal.SIGINT)
print(run.wait())
END
#> 130

## status_grep
# The summary has the run's command and log, but no line of theirs passes for a field.
job=$(small -detach -- printf 'Status = failed\nID = 1\n')
finish "$job"
orch job status "$job" > status.txt
awk '/^Status/ { print $3 } /^ID +=/ { print NR }' status.txt
#> 1
#> dead

## mkdir_parameter
create_volume extra 'purpose = "models"' 2> response.txt || true
grep -o 'does not know "purpose"' response.txt
#> does not know "purpose"

## network_modes
cat > namespace.hcl <<END
name = "bridged"
capabilities { enabled_network_modes = ["bridge"] }
END
orch namespace apply namespace.hcl >&2
small -namespace bridged -- echo placed
#> placed

## outputs_twice
echo results > .gitignore
small -output results -- sh -c 'mkdir -p results; echo first > results/score'
small -output results -- sh -c 'mkdir -p results; echo second > results/score'
cat results/score
#> second

## outputs_elsewhere
mkdir model
echo 12 > model/layers
job=$(small -detach -output model -- cp model/layers model/weights)
python -c "import orch; orch.job('$job').download('by-python')"
orch job outputs -o by-command "$job" >&2
echo by-*/model/*
#> by-command/model/layers by-command/model/weights by-python/model/layers by-python/model/weights

## outputs_deleted
mkdir results
echo precious > results/old
small -output results -- sh -c 'rm results/old; touch results/new'
ls results
#> new
grep -rh precious .orch-kept
#> precious

## outputs_same
echo equal > score
job=$(small -detach -output score -- sh -c 'echo equal > score')
python -c "import orch; orch.job('$job').download('copy')"
cat copy/score
#> equal

## array_with_shared_files
echo 'echo $ORCH_ARRAY_INDEX >> seen; mkdir -p out; paste -sd, seen > out/$ORCH_ARRAY_INDEX; ls out' > item.sh
small -array 0-2 -max-parallel 1 -reuse -output out -- sh item.sh
#> 0
#> 1
#> 2
cat out/0 out/2
#> 0
#> 0,1,2

## git_diff_of_a_deleted_file
echo first > model.py
echo gone > old.py
commit_all first
echo second > model.py
commit_all second
rm old.py
small -- sh -c 'git diff && git show' | grep '^[-+][a-z]'
#> -gone
#> -first
#> +second
