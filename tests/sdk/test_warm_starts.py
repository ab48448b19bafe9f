"""What keeps the start of a small run short, checked without a clock: imports, files and requests."""

import json
import os
import subprocess
import sys

import pytest

import orch
from orch.model.jobs.job_history import CUT
from orch.sdk.client.log_position import HISTORY_MARK
from orch.sdk.launch.functions import bundle
from orch.sdk.launch.uploads import libraries
from orch.task.calls.pickling import Unpickler
from tests.support.projects import write
from tests.support.wait import wait_until

TIMEOUT = 60
JOB_MODEL = {"pydantic", "orch.model.jobs.job", "orch.model.lang.hcl"}
UNUSED_BY_A_RUN = {"asyncio", "cloudpickle", "difflib", "fractions", "html", "orch.cli.commands.ls", "statistics"}
SLOW_IN_A_CALL = {
    "cloudpickle",
    "logging",
    "traceback",
    "threading",
    "subprocess",
    "random",
    "ast",
    "typing",
    "pathlib",
}


def printed_by(code, *arguments, **options):
    command = [sys.executable, "-c", code, *arguments]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


@pytest.fixture
def remote(running):
    return orch.function(cluster=running.cluster, cpu=100, memory="200MiB")


def test_the_decorator_imports_no_client_in_a_call():
    code = "import orch, sys\nassert orch.function(cpus=1)(abs)(-2) == 2\nprint(*sys.modules, sep='\\n')"
    modules = set(printed_by(code, env={**os.environ, "ORCH_CALL": "1"}))
    assert not modules & {*JOB_MODEL, "orch.sdk.client", "msgspec", "cloudpickle"}


def test_the_task_package_is_three_files_and_a_program_can_import_it(tmp_path):
    files = libraries.task_package()
    assert len(files) == 3
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(content)
    (origin,) = printed_by("from orch_task.calls import heads; print(heads.__file__)", cwd=tmp_path / "lib")
    assert origin.endswith("heads.pyc")


def test_a_function_is_rebuilt_without_cloudpickle_with_all_its_parts():
    def countdown(number: int, step=1, *, unit="s") -> list:
        """Counts."""
        return [] if number <= 0 else [json.dumps(number) + unit + suffix, *countdown(number - step)]

    def unset():
        return later

    suffix = "!"
    countdown.tag = "kept"
    data = bundle.pickle_calls(countdown, [], setup=unset).entries["lib/orch_calls/function"]
    later = None
    assert b"cloudpickle.cloudpickle" not in data
    copy, setup, _ = Unpickler(data).load()
    assert copy is not countdown
    assert copy(2, unit="m") == ["2m!", "1s!"]
    for name in ("__name__", "__qualname__", "__module__", "__doc__", "__annotations__", "__defaults__", "tag"):
        assert getattr(copy, name) == getattr(countdown, name)
    with pytest.raises(NameError, match="later"):
        setup()


def test_the_mark_of_history_starts_the_line_of_a_cut_log():
    assert CUT.startswith(HISTORY_MARK)


@pytest.mark.slow
def test_a_plain_call_imports_nothing_slow(remote):
    modules = set(remote(lambda: list(sys.modules)).submit().result(TIMEOUT))
    assert "orch_task.calls.process" in modules
    assert not modules & SLOW_IN_A_CALL


@pytest.mark.slow
@pytest.mark.parametrize("fails", [False, True])
def test_late_imports_work_after_a_call_has_taken_all_descriptors_and_changed_the_path(remote, fails):
    def greedy():
        import resource

        os.mkdir("other")  # noqa: PTH102
        with open("other/textwrap.py", "w") as first, open("other/uuid.py", "w") as second:
            print("raise ImportError", file=first)
            print("raise ImportError", file=second)
        sys.path.insert(0, "other")
        resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
        try:
            while True:
                os.open(os.devnull, os.O_RDONLY)
        except OSError:
            if fails:
                raise
        return lambda: "no plain data"

    run = remote(greedy).submit()
    if fails:
        with pytest.raises(orch.RemoteError, match=r"(?s)in greedy.*Too many open files"):
            run.result(TIMEOUT)
    else:
        assert run.result(TIMEOUT)() == "no plain data"


@pytest.mark.slow
@pytest.mark.usefixtures("cache")
def test_an_uploaded_module_with_a_standard_name_does_not_break_a_late_import(remote, tmp_path):
    def uses_uuid():
        import uuid

        number = uuid.UUID(int=1).int
        return lambda: number

    write(tmp_path, {"uuid.py": ""})
    assert remote(uses_uuid).options(working_dir=tmp_path).submit().result(TIMEOUT)() == 1


@pytest.mark.slow
@pytest.mark.usefixtures("cache")
def test_orch_run_imports_neither_the_job_model_nor_hcl(running, tmp_path):
    write(tmp_path, {"slow.py": "import time; time.sleep(0.6); print('done')"})  # outlasts the first polls
    code = "import sys\nfrom orch.cli.main import main\nassert main(sys.argv[1:]) == 0\nprint(*sys.modules, sep='\\n')"
    flags = (f"-address={running.address}", f"-token={running.cluster.client.token}", "-memory=200MiB")
    output, *modules = printed_by(code, "run", *flags, "slow.py", cwd=tmp_path)
    assert output == "done"
    assert not {*JOB_MODEL, *UNUSED_BY_A_RUN}.intersection(modules)


@pytest.mark.slow
@pytest.mark.usefixtures("cache")
def test_an_invalid_run_lists_its_problems_and_leaves_no_upload(running, tmp_path):
    write(tmp_path, {"train.py": ""})
    with pytest.raises(orch.JobFileError, match="cpu must be at least 1") as caught:
        orch.run_script(tmp_path / "train.py", working_dir=tmp_path, cluster=running.cluster, cpu=-5)
    job_id = caught.value.problems[0].file
    wait_until(lambda: not running.follower.state().data_records(("default", job_id, 0)), "the upload's deletion")
    assert job_id not in {job.id for job in running.cluster.jobs()}
