"""The settings that a Slurm script stands for, and the scripts that are rejected."""

import pytest

from orch.model.errors import BadRequest
from orch.sdk.launch.slurm.batch_script import with_directives
from tests.support.cases import cases

STOP = {"kill_signal": "SIGTERM", "kill_timeout": "30s"}


@pytest.fixture
def read(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def read(options, body="", **settings):
        (tmp_path / "job.sh").write_text(f"#!/bin/bash\n#SBATCH {options}\n{body}\n")
        return with_directives(settings, ["job.sh"])

    return read


@cases(
    "options, flags, expected, tasks",
    one_task=(
        "-J fit -c 4 --mem=2G -t 1:00:00",
        {},
        {"name": "fit", "cpus": 4, "memory": 2048, "time_limit": "3600s"},
        [1],
    ),
    an_array=("-a 0-3%2 --gres=gpu:2 -t 5", {}, {"array": "0-3%2", "gpus": 2, "timeout": "300s"}, [1]),
    a_model=("--gres=gpu:a100", {}, {"gpus": 1, "gpu_model": "a100"}, [1]),
    a_models_size=("--gres=gpu:a100-80g:2", {}, {"gpus": 2, "gpu_model": "a100-80gb"}, [1]),
    gpus_of_the_job=("-N 2 -G 8 --mem-per-gpu=1G", {}, {"nodes": 2, "gpus": 4, "memory": 4096}, [1, 1]),
    per_task=("-n 8 --ntasks-per-node=4 -c 2 --gpus-per-task=1", {}, {"nodes": 2, "gpus": 4, "cpus": 8}, [4, 4]),
    uneven_tasks=("-N 2-4 -n 5 --mem-per-cpu=100", {}, {"nodes": 2, "cpus": 3, "memory": 300}, [3, 2]),
    tasks_for_each_gpu=("-G 2 --ntasks-per-gpu=2 --cpus-per-gpu=3", {}, {"gpus": 2, "cpus": 6}, [4]),
    an_early_signal=(
        "-t 10 --signal=B:USR1@90",
        {},
        {"time_limit": "510s", "kill_signal": "SIGUSR1", "kill_timeout": "90s"},
        [1],
    ),
    order_and_disk=("-d afterok:a-1:b-2 --tmp=1G", {}, {"after": ["a-1", "b-2"], "disk": 1024}, [1]),
    flags_win=(
        "--mem=0 --gres=gpu:v100:4 -t 5 -d singleton",
        {"memory": 1, "gpus": 0, "time_limit": "1h", "after": ["a"]},
        {},
        [1],
    ),
    fewer_nodes=("-N 4 --ntasks-per-node=2", {"nodes": 1}, {"cpus": 2}, [2]),
    other_items=("-a 0-9%2", {"each": ["a"]}, {}, [1]),
    another_parallelism=("-a 0-9%2", {"max_parallel": 5}, {"array": "0-9"}, [1]),
)
def test_directives_are_defaults(read, options, flags, expected, tasks):
    settings, plan = read(options, **flags)
    assert (settings, plan["tasks"]) == ({**STOP, **expected, **flags}, tasks)


def test_variables_follow_the_flags_and_name_tasks_only_if_the_script_does(read):
    assert read("-c 8", cpus=2).slurm["variables"] == {"SLURM_CPUS_PER_TASK": "2"}
    assert read("-n 2").slurm["variables"] == {"SLURM_NTASKS": "2", "SLURM_NPROCS": "2", "SLURM_NTASKS_PER_NODE": "2"}


def test_tasks_see_all_gpus_unless_they_are_bound(read):
    assert read("-n 2 --gpus-per-task=1").slurm["gpus_per_task"] == 1
    assert read("-n 2 --gpus-per-task=1 --gpu-bind=none").slurm["gpus_per_task"] == 0


@cases(
    "options, body, name",
    no_counterpart=("--exclusive", "", "exclusive"),
    all_memory=("--mem=0", "", "mem"),
    two_memories=("--mem=1G --mem-per-cpu=1G", "", "mem-per-cpu"),
    another_resource=("--gres=gpu:1,lscratch:10", "", "gres"),
    uneven_gpus=("-N 2 -G 3", "", "gpus"),
    a_gang_for_each_item=("-N 2 -a 0-1", "", "nodes"),
    any_ending=("-d afterany:a-1", "", "dependency"),
    a_job_of_slurm=("-d afterok:123", "", "dependency"),
    another_directory=("-D /scratch", "", "chdir"),
    a_log_elsewhere=("-o /scratch/%j.out", "", "output"),
    a_module=("-n 1", "module purge; [ -n x ] && module load gcc", "module"),
    the_short_form=("-n 1", "ml Python", "module"),
    conda=("-n 1", "conda activate ml", "activate"),
    a_virtual_environment=("-n 1", ". ~/venv/bin/activate", "activate"),
    a_computed_environment=("-n 1", "source $(conda info --base)/bin/activate ml", "activate"),
    spack=("-n 1", "spack load fftw", "module"),
    an_environment_of_spack=("-n 1", "spack env activate solver", "module"),
    virtualenvwrapper=("-n 1", "workon ml", "activate"),
    pyenv=("-n 1", "pyenv activate ml", "activate"),
    a_file_of_the_site=("-n 1", "source $HOME/envs/setup.sh", "source"),
    a_file_below_a_variable_of_the_site=("-n 1", "source ${WORK}/start-prod", "source"),
    a_directory_of_the_site=("-n 1", "cd /home/project", "cd"),
    a_further_job=("-n 1", "id=$(sbatch next.sh)", "sbatch"),
    an_option_of_srun=("-n 1", "srun -n $N \\\n --mpi=pmix ./solve", "mpi"),
)
def test_a_rejection_names_the_line_and_the_flag_that_gets_past_it(read, options, body, name):
    with pytest.raises(BadRequest, match=rf"line {3 if body else 2}: .*-slurm-ignore {name}$"):
        read(options, body)
    assert read(options, body, slurm_ignore=[name]).slurm


def test_all_problems_are_named_at_once_and_all_directives_can_be_ignored(read):
    with pytest.raises(BadRequest, match=r"(?s)--hold.*--mem=lots.*module load"):
        read("-H --mem=lots", "module load gcc")
    assert read("-H --mem=lots", slurm_ignore=["all"]) == ({}, None)


@pytest.mark.parametrize(
    "body",
    [
        "# module load gcc\necho 'conda activate x'; module purge",
        "python -m venv env && source env/bin/activate",
        "source ~/.bashrc; . /etc/profile; source /opt/conda/etc/profile.d/conda.sh; source setup.sh",
        "TOP=src; source $TOP/setup.sh; . $SLURM_SUBMIT_DIR/setup.sh; source $1",
        "cat > notes <<END\nmodule load gcc\nEND",
        "srun $OPTIONS --mpi=pmix ./solve; srun --mpi=$KIND true; srun -n $(nproc) true",
    ],
)
def test_other_commands_are_left_to_the_run(read, body):
    assert read("-n 1", body).slurm


def test_the_sites_directives_get_one_notice(read, caplog):
    read("-A lab -p gpu --mail-type=END", "date\n#SBATCH -n 2")
    (notice,) = caplog.messages
    assert "--account, --partition, --mail-type" in notice
    assert "from line 4" in notice


def test_the_script_gets_the_shells_variables_that_it_reads(read, monkeypatch):
    for name in ("SEED", "RATE", "UNRELATED", "NAMED"):
        monkeypatch.setenv(name, "1")
    body = 'RATE=${RATE:-3}\necho "${SEED:-0}" $HOME $ABSENT # note'
    assert read("-n 1", body).settings["env"] == {"SEED": None, "RATE": None}
    assert read("--export=NAMED,A=b", body, env={"C": "d"}).settings["env"] == {"NAMED": None, "A": "b", "C": "d"}


@cases(
    "name, value, body, is_sent",
    a_default_after_a_test=("SEED", "7", 'if [ -z "$SEED" ]; then SEED=1; fi', True),
    assigned_in_one_branch=("SEED", "7", '[ "$1" = quick ] && SEED=1\necho $SEED', True),
    in_arithmetic=("SEED", "7", "echo $(( (SLURM_ARRAY_TASK_ID) + SEED ))", True),
    a_path_of_data=("MODEL_PATH", "models/b", "echo $MODEL_PATH", True),
    like_a_name_of_the_system=("LDA_TOPICS", "9", "echo $LDA_TOPICS", True),
    a_temperature=("TEMP", "0.7", "echo $TEMP", True),
    a_temporary_directory=("TEMP", "/var/tmp", "echo $TEMP", False),
    a_search_path=("LD_LIBRARY_PATH", "/opt/lib", "echo $LD_LIBRARY_PATH", False),
)
def test_which_variables_of_the_shell_are_sent(read, monkeypatch, name, value, body, is_sent):
    monkeypatch.setenv(name, value)
    assert (name in read("-n 1", body).settings.get("env", {})) == is_sent


def test_log_files_are_added_to_declared_outputs(read):
    assert "outputs" not in read("-o %j.out").settings
    settings, plan = read("-J fit -o %x-%j.out -e out/errors", outputs=["out"])
    assert settings["outputs"] == ["out", f"fit-{plan['id']}.out"]
    assert read("-a 1-900 -o logs/%a/log", outputs=["out"]).settings["outputs"] == ["out", "logs"]
    assert read("-a 1,7 -o %3a.log", outputs=["out"]).settings["outputs"] == ["out", "001.log", "007.log"]


@pytest.mark.parametrize(
    ("command", "text", "is_read"),
    [
        ("bash -eo pipefail job.sh", "\ufeff#SBATCH -c 2\r\ndate", True),
        ("env A=1 python -u job.py", "#!/usr/bin/env python\n#SBATCH -c 2\nimport os", True),
        ("python job.py", 'TEMPLATE = """\n#SBATCH -c 2\n"""', False),
        ("cat job.sh", "#SBATCH -c 2", False),
    ],
)
def test_the_script_that_a_command_runs_is_read(tmp_path, command, text, is_read):
    (tmp_path / command.split()[-1]).write_bytes(text.encode())
    assert with_directives({"working_dir": tmp_path}, command.split()).settings.get("cpus") == (2 if is_read else None)


@pytest.mark.parametrize(
    "words",
    [
        ["time", "bash", "job.sh"],
        ["timeout", "-s", "INT", "5", "./job.sh"],
        ["uv", "run", "job.sh"],
        ["sbatch", "job.sh"],
        ["bash", "-lc", "date && bash job.sh"],
        ["./job.sh | tee log"],
        ["python", "launch.py", "job.sh"],
    ],
)
def test_a_script_behind_a_wrapper_is_rejected(tmp_path, words):
    (tmp_path / "job.sh").write_text("#!/bin/bash\n#SBATCH --gres=gpu:2\ndate")
    with pytest.raises(BadRequest, match=r"job.sh has #SBATCH lines.*-slurm-ignore all"):
        with_directives({"working_dir": tmp_path}, words)
    assert with_directives({"working_dir": tmp_path, "slurm_ignore": ["all"]}, words).slurm is None
