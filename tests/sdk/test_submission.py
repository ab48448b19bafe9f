"""What the submission of a script or a function stores, and what a failed submission removes."""

import random

import pytest

import orch
from orch.model.errors import BadRequest, JobFileError, NotFound, Unavailable
from orch.model.run_data.names import ARGUMENTS_PREFIX
from orch.sdk import runs
from orch.sdk.function import function_runs
from orch.sdk.launch.uploads import upload
from orch.task.items.item_plan import LINES
from tests.support.cases import cases
from tests.support.projects import git, write


def function(space, code="lambda value: value", **settings):
    """A function as a notebook defines it, so that no test module is uploaded."""
    return orch.function(
        eval(code, {"__name__": "notebook", "rng": random.Random(1)}), cluster=space.cluster, **settings
    )


def records(space):
    """The names of the records that the servers have for the job `failed`, which is not registered."""
    return space.world.cluster.read(lambda state: [r.name for r in state.data_records((space.name, "failed", 0))])


def test_a_script_is_uploaded_although_it_is_ignored(space, tmp_path):
    write(tmp_path, {".gitignore": "*.py", "src/train.py": "print()"})
    job = orch.run_script(
        tmp_path / "src/train.py", "--rate", "1", cluster=space.cluster, working_dir=tmp_path, secrets={"KEY": "value"}
    )
    assert job.id.startswith("train-")
    assert space.upload(job.id)["code/src/train.py"] == b"print()"
    assert space.plan(job.id)["script"] == ["--", "src/train.py", "--rate", "1"]
    assert space.variables() == {f"nomad/jobs/{job.id}": {"KEY": "value"}}
    assert job.describe()["TaskGroups"][0]["Tasks"][0]["Secrets"][0]["Path"] == f"nomad/jobs/{job.id}"


def test_a_script_outside_the_working_directory_is_rejected(space, tmp_path):
    write(tmp_path, {"train.py": "", "other/file": ""})
    with pytest.raises(BadRequest, match="is outside the working directory"):
        orch.run_script(tmp_path / "train.py", cluster=space.cluster, working_dir=tmp_path / "other")


@cases(
    "error, remains",
    a_rejected_job=(BadRequest("rejected"), False),
    an_unknown_result=(Unavailable("no response"), True),
    an_interrupt=(KeyboardInterrupt(), True),
)
def test_the_upload_and_the_secrets_stay_only_if_the_job_may_exist(space, tmp_path, monkeypatch, error, remains):
    def register(*_):
        raise error

    monkeypatch.setattr(runs, "register", register)
    monkeypatch.setattr("orch.sdk.launch.settings.run_options.new_job_id", lambda *_: "failed")
    with pytest.raises(type(error)):
        orch.run_command("true", cluster=space.cluster, working_dir=tmp_path, secrets={"KEY": "value"})
    assert (bool(records(space)), bool(space.variables())) == (remains, remains)


@cases(
    "settings, expected",
    defaults=({}, {"calls": 1, "workers": 1, "reuse": False, "timeout": None, "stop": None}),
    reuse=({"reuse": True, "timeout": "2m"}, {"reuse": True, "timeout": 120}),
    a_setup_keeps_the_process=({"setup": dict}, {"reuse": True}),
)
def test_the_plan_of_a_call(space, settings, expected):
    job = function(space, **settings).submit(1)
    plan = space.plan(job.id)
    assert {key: plan.get(key) for key in expected} == expected
    assert not [name for name in space.upload(job.id) if name.startswith("code/")]


def test_a_map_has_its_calls_its_workers_and_a_stop_for_each_call(space, tmp_path):
    write(tmp_path, {"labels.json": "{}"})
    job = function(space, working_dir=tmp_path, kill_timeout="9s").map(range(5), max_parallel=2)
    document, plan = job.describe(), space.plan(job.id)
    assert (document["Orch"]["Run"]["Function"], document["TaskGroups"][0]["Count"]) == ({"Calls": 5}, 2)
    assert (plan["calls"], plan["workers"], plan["stop"]) == (5, 2, ["SIGINT", 9])
    assert "Orch" not in document["TaskGroups"][0]["Tasks"][0]
    assert space.upload(job.id)["code/labels.json"] == b"{}"


@cases(
    "settings",
    outputs={"outputs": ["out"]},
    a_checkpoint={"checkpoint": "state"},
    resuming={"resume": "run"},
    publishing={"publish": ["model:out"]},
)
def test_a_map_stores_no_files(space, settings):
    with pytest.raises(BadRequest, match=r"a map (has no outputs|publishes nothing)"):
        function(space, **settings).map(range(2))


def test_calls_that_would_draw_the_same_numbers_are_rejected_unless_globals_chooses(space):
    function(space, "lambda value: rng.random()").map(range(1))
    function(space, "lambda value: rng.random()", globals="caller").map(range(2))
    with pytest.raises(BadRequest, match="draw the same numbers"):
        function(space, "lambda value: rng.random()").map(range(2))


@pytest.mark.parametrize("settings", [{}, {"keep_warm": 60}])
def test_an_argument_that_cannot_be_pickled_is_named(space, settings):
    with pytest.raises(BadRequest, match=r"argument rows of call 0 \(generator\)"):
        function(space, "lambda value, rows: value", **settings).submit(1, rows=(row for row in ()))


def test_kept_calls_share_a_job_until_that_job_is_purged(space):
    kept = function(space, keep_warm="90s", meta={"team": "vision"})
    first, second = kept.submit(1), kept.submit(2)
    assert (second.id, first.position, second.position) == (first.id, 0, 1)
    job, plan = first.describe(), space.plan(first.id)
    assert (job["Orch"]["Run"], job["Meta"]) == ({"KeptWorker": {"KeepWarm": 90 * 10**9}}, {"team": "vision"})
    assert (plan["keep_warm"], plan["reuse"], plan["workers"]) == (True, True, 1)
    space.cluster.job(first.id).stop(purge=True)
    large = kept.submit(bytes(1 << 20))
    assert (large.id != first.id, large.position) == (True, 0)
    with pytest.raises(NotFound):
        first.describe()


@pytest.mark.parametrize("settings", [{}, {"keep_warm": 60}])
def test_the_globals_of_a_function_are_judged_by_what_the_run_provides(space, monkeypatch, settings):
    def judge(modules, environment, pickled):
        raise LookupError(list(environment.names), environment.secrets, environment.volumes, environment.sides)

    monkeypatch.setattr(function_runs.bundle, "ModuleState", judge)
    provided = {"env": {"MODE": "full"}, "secrets": {"KEY": "value"}, "volumes": ["data:/in:ro"], "globals": "node"}
    with pytest.raises(LookupError) as caught:
        function(space, **provided, **settings).submit(1)
    assert caught.value.args == (["MODE"], {"KEY": "value"}, ["/in"], "node")
    with pytest.raises(BadRequest, match="globals names 'typo'"):
        function(space, globals={"typo": "node"}, **settings).submit(1)


@cases(
    "name, command, advice",
    a_lock_that_a_run_can_install=("pylock.toml", "true", "`-requirements pylock.toml` installs them"),
    a_lock_of_another_tool=("Pipfile.lock", "true", "run `pipenv requirements"),
    a_command_that_reads_the_lock=("Pipfile.lock", "pipenv", ""),
)
def test_a_lock_that_the_run_does_not_use_is_named(space, tmp_path, caplog, name, command, advice):
    write(tmp_path, {name: ""})
    orch.run_command(command, cluster=space.cluster, working_dir=tmp_path)
    assert [advice in message for message in caplog.messages if name in message] == [True] * bool(advice)


def test_a_package_above_the_upload_needs_a_root(space, tmp_path):
    write(tmp_path, {"lib/setup.py": "", "app/main.py": ""})
    settings = {"cluster": space.cluster, "working_dir": tmp_path / "app", "pip": ["-e ../lib"]}
    with pytest.raises(BadRequest, match=r"put `-root \.\.` before"):
        orch.run_command("true", **settings)
    assert space.plan(orch.run_command("true", root="..", **settings).id)["pip"] == ["-e ./lib"]


def test_kept_calls_and_their_large_arguments_go_to_the_namespace_of_the_settings(space):
    kept = orch.function(len, cluster=orch.Cluster(space.client), namespace=space.name, keep_warm=0.0001)
    call = kept.submit(bytes(1 << 17))
    assert (call.namespace, call.position, call.describe()["Orch"]["Run"]["KeptWorker"]) == (
        space.name,
        0,
        {"KeepWarm": 10**6},
    )
    blobs = space.client.get("/v1/blobs", job=call.id, namespace=space.name).data
    assert sum(name.startswith(ARGUMENTS_PREFIX) for name in blobs) == 1


@cases(
    "pickle, settings",
    a_single_call=("pickle_calls", {}),
    a_kept_call=("pickle_kept_call", {"keep_warm": 60, "cluster": orch.Cluster(orch.Client("http://127.0.0.1:1"))}),
)
@pytest.mark.parametrize("uploads", [False, True])
def test_a_function_is_pickled_with_its_setup_and_its_uploaded_directory(
    tmp_path, monkeypatch, pickle, settings, uploads
):
    def stop(*_, setup, working_dir, **__):
        raise LookupError(setup, working_dir)

    monkeypatch.setattr(function_runs.bundle, pickle, stop)
    directory = tmp_path if uploads else None
    with pytest.raises(LookupError) as caught:
        orch.function(abs, setup=dict, working_dir=directory, **settings).submit(1)
    assert caught.value.args == (dict, directory)


@cases(
    "settings, message",
    the_sides_of_globals=({"globals": 3}, "globals"),
    a_port=({"ports": [0]}, "ports are numbers"),
    a_field_of_the_task=({"memory": "much"}, "memory"),
    one_input=({"input": "corpus:data"}, r"write inputs=\["),
    inputs_without_a_list=({"inputs": "corpus:data"}, "inputs is a list"),
    publishing_without_a_list=({"publish": "model:out"}, "publish is a list"),
)
def test_a_wrong_setting_is_rejected_where_it_is_written(settings, message):
    with pytest.raises(TypeError, match=message):
        orch.function(abs, **settings)


def test_a_function_without_a_working_directory_has_no_commit(space, tmp_path, monkeypatch):
    write(tmp_path, {"a": ""})
    for words in (("init", "-q"), ("add", "."), ("commit", "-qm", "first")):
        git(tmp_path, *words)
    monkeypatch.chdir(tmp_path)
    assert "Commit" not in function(space).submit(1).describe()["Orch"]["Run"]


@pytest.mark.parametrize("start", [runs.start_script, runs.start_command])
def test_an_array_uploads_its_lines_and_the_callers_files_and_its_program_is_checked(tmp_path, monkeypatch, start):
    write(tmp_path, {"main.py": "", "list": "a\nb\n"})
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(runs, "start", lambda options, name, plan, files, needed: files)
    files = start({"each": "list"}, {"stdin": b"rows"}, "main.py")
    assert (files[LINES], files["stdin"]) == (b"ab", b"rows")
    with pytest.raises(BadRequest, match="does not replace"):
        start({"each": "list"}, {}, "main.py", "{}")


@pytest.mark.parametrize("is_large", [False, True])
def test_an_invalid_job_is_explained_and_a_large_upload_does_not_begin(space, tmp_path, monkeypatch, is_large):
    uploads = []
    monkeypatch.setattr(upload.Upload, "is_large", is_large)
    monkeypatch.setattr(upload.Upload, "store", lambda *_: uploads.append("stored"))
    with pytest.raises(JobFileError):
        orch.run_command("true", cluster=space.cluster, working_dir=tmp_path, priority=-1)
    assert bool(uploads) != is_large
