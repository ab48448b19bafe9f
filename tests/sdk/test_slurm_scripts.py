"""Slurm scripts, and arrays with a table or with dropped input, as `orch run` runs them on two nodes."""

import pytest

import orch
from tests.sdk.run_logs import TIMEOUT
from tests.support.projects import cli, write
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def submit(two_nodes, tmp_path):
    def submit(options, body, *flags):
        write(tmp_path, {"job.slurm": f"#!/bin/bash -l\n#SBATCH --mem=200M {options}\n{body}\n"})
        return cli(two_nodes, tmp_path, "run", "-cpus=0.1", *flags, "job.slurm")

    return submit


def test_an_array_has_its_indexes_and_its_log_files(submit, tmp_path):
    body = "mkdir out; srun echo $SLURM_ARRAY_TASK_{ID,COUNT,MAX} $SLURM_JOB_NAME | tee out/$SLURM_JOB_ID"
    done = submit("-J fit -a 1-5:4 -o logs/%x_%a.out -A lab", body, "-output=out")
    assert (done.returncode, sorted(done.stdout.splitlines())) == (0, ["1 2 5 fit", "5 2 5 fit"]), done.stderr
    assert (tmp_path / "logs/fit_5.out").read_text() == "5 2 5 fit\n"
    assert len(list((tmp_path / "out").iterdir())) == 2


def test_the_script_runs_once_and_its_steps_on_each_node_with_its_files_and_variables(submit, tmp_path):
    body = """
        echo once ${RANK:-} $(scontrol show hostnames "$SLURM_JOB_NODELIST" | wc -l)
        mkdir out; echo old > out/config; export WORD=set; cd out
        srun bash -c 'echo $SLURM_{PROCID,LOCALID,NODEID,NTASKS} $WORD $(cat config) > part$SLURM_PROCID'
        cat part*
        echo new > config; rm part3
        seq 50000 | srun -l --ntasks-per-node=1 sh -c 'echo $(wc -l) $(cat config) $(ls)' | sort
        echo last > config
        srun sh -c 'exit $SLURM_PROCID'; echo $?
    """
    done = submit("-N 2 --ntasks-per-node=2 -o log", body, "-output=out")
    assert done.returncode == 0, done.stderr
    expected = [
        "once 2",
        *(f"{rank} {rank % 2} {rank // 2} 4 set old" for rank in range(4)),
        *(f"{rank}: 50000 new config part0 part1 part2" for rank in range(2)),
        "3",
    ]
    assert done.stdout.splitlines() == (tmp_path / "log").read_text().splitlines() == expected
    assert sorted(path.name for path in (tmp_path / "out").iterdir()) == ["config", "part0", "part1", "part2"]
    assert (tmp_path / "out/config").read_text() == "last\n"


def test_small_steps_share_the_nodes_and_a_failure_ends_a_step_that_asks_for_that(submit):
    body = """
        mkfifo gate
        srun -N1 -n1 sh -c 'echo > gate; exec sleep 600' & read < gate
        srun -N1 -n1 sh -c 'echo index $NOMAD_ALLOC_INDEX'
        kill $!; wait
        srun sh -c 'echo $SLURM_PROCID > same'; cat same*
        srun -K sh -c '[ $SLURM_PROCID = 1 ] && exit 7; sleep 600'
    """
    done = submit("-N 2", body)
    assert (done.returncode, done.stdout) == (7, "index 1\n0\n1\n"), done.stderr


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("c=module; $c load gcc", "-slurm-ignore module"),
        ("srun python3 solve.py", "solve.py uses MPI"),
        ("cd $WORK/absent", "line 3 of job.slurm: a run has the directory"),
    ],
)
def test_a_rejected_command_fails_a_script_that_would_go_on(submit, tmp_path, line, error):
    write(tmp_path, {"solve.py": "from mpi4py import MPI"})
    done = submit("-n 2", f"{line} 2>/dev/null\necho went on")
    assert (done.returncode, done.stdout) == (1, "")
    assert error in done.stderr


def test_an_ignored_command_does_nothing(submit):
    flags = ("-slurm-ignore=module", "-slurm-ignore=exclusive", "-slurm-ignore=activate")
    done = submit("-a 1 --exclusive", "set -e; module load gcc; . env/bin/activate; echo went on", *flags)
    assert (done.returncode, done.stdout) == (0, "went on\n"), done.stderr


def test_an_array_fails_if_no_item_writes_an_output(submit, two_nodes, tmp_path):
    done = submit("-a 1-2", "echo > other", "-name=idle", "-output=out", "-output=other")
    assert done.returncode == 1, done.stderr
    assert "Error: no item has written the output out" in done.stderr
    assert (tmp_path / "other.item-2").exists()
    (job,) = (job["ID"] for job in two_nodes.cluster.client.get("/v1/jobs").data if job["ID"].startswith("idle"))
    waited = cli(two_nodes, tmp_path, "wait", job)
    assert waited.returncode == 1
    assert "no item has written the output out" in waited.stdout + waited.stderr
    after = cli(two_nodes, tmp_path, "run", "-memory=200MiB", f"-after={job}", "echo", "ran")
    assert (bool(after.returncode), after.stdout) == (True, "")
    assert job in after.stderr


def test_a_stop_reaches_each_task_once(two_nodes, tmp_path):
    task = """
        import signal, time
        received = []
        signal.signal(signal.SIGUSR1, lambda *_: received.append(1))
        print("ready")
        while not received:
            time.sleep(0.05)
        time.sleep(0.5)
        print("saved after", len(received))
    """
    script = "#!/bin/bash\n#SBATCH -N 2 --mem=200M --signal=USR1@20\nsrun python3 task.py\necho went on\n"
    write(tmp_path, {"job.sh": script, "task.py": task})
    job = orch.run_command("job.sh", cluster=two_nodes.cluster, working_dir=tmp_path, cpu=100)

    def log():
        return [line for line in job.logs() if line]

    wait_until(lambda: log().count("ready") == 2)
    job.stop()
    wait_until(lambda: len(log()) == 4)
    assert log() == ["ready"] * 2 + ["saved after 1"] * 2


def test_a_python_script_has_directives_too(two_nodes, tmp_path):
    code = "#!/usr/bin/env python\n#SBATCH -a 3 --mem=200M\nimport os\nprint(os.environ['SLURM_ARRAY_TASK_ID'])\n"
    write(tmp_path, {"job.py": code})
    job = orch.run_script(tmp_path / "job.py", cluster=two_nodes.cluster, working_dir=tmp_path, cpu=100)
    assert [item.log() for item in job.results(TIMEOUT)] == ["3\n"]


def test_any_array_has_slurms_index_and_a_table_gives_fields(two_nodes, tmp_path):
    write(tmp_path, {"list.csv": 'prompt;seed\n"a\nb";7\n'})
    line = 'echo "$SLURM_ARRAY_TASK_ID $ORCH_ARRAY_FIELD_PROMPT $ORCH_ARRAY_FIELD_SEED"'
    done = cli(two_nodes, tmp_path, "run", "-memory=200MiB", "-each=list.csv", line)
    assert (done.returncode, done.stdout) == (0, "0 a\nb 7\n"), done.stderr


def test_an_item_fails_if_it_reads_the_input_of_its_array(two_nodes, tmp_path):
    line = "[ $ORCH_ARRAY_INDEX = 1 ] || wc -l"
    done = cli(two_nodes, tmp_path, "run", "-memory=200MiB", "-array=0-2", "-max-parallel=1", line, stdin="a\nb\n")
    assert (done.returncode, done.stdout) == (1, "")
    assert "Item 2 failed: an item has no standard input" in done.stderr
    assert "1 of 3 items done, 2 failed" in done.stderr
