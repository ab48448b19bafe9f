"""The job and the upload that the settings of a run give, as the servers store them."""

import sys
from contextlib import nullcontext
from datetime import timedelta
from pathlib import Path

import pytest

import orch
from orch.common.run_data.transfer import read_manifest
from orch.model.errors import BadRequest, Forbidden, NotFound
from orch.model.spec.python.builders import Block
from orch.model.values import HOUR, SECOND
from orch.sdk.launch.pins import python
from orch.sdk.launch.settings import arrays, run_options
from orch.sdk.launch.settings.run_checks import item_stop, timeout_seconds
from orch.sdk.launch.settings.run_data_settings import DataSettings
from orch.sdk.launch.settings.run_inputs import output_name
from orch.sdk.launch.settings.run_options import RunOptions
from orch.sdk.launch.settings.run_root import rooted, top_for_download
from orch.sdk.launch.settings.serve_options import ServeOptions
from orch.sdk.launch.uploads.libraries import SAVING
from orch.task.environment import HAS_PACKAGES, KILL_SIGNAL
from tests.sdk.scripted_client import ScriptedClient
from tests.support.cases import cases
from tests.support.projects import Chunks, git, write


@pytest.fixture
def run(space, tmp_path):
    """Submits a command, and returns its job with the keys `group`, `task` and `plan` added."""

    def run(*words, **settings):
        settings = {"cluster": orch.Cluster(space.client), "namespace": space.name, "working_dir": tmp_path, **settings}
        job = orch.run_command(*words or ("true",), **settings).describe()
        group = job["TaskGroups"][0]
        return {**job, "group": group, "task": group["Tasks"][0], "plan": space.plan(job["ID"])}

    return run


def at(document, path):
    for key in path.split("."):
        document = document[int(key)] if key.isdecimal() else (document or {}).get(key)
    return document


def code_of(space, job):
    return sorted(name.removeprefix("code/") for name in space.upload(job["ID"]) if name.startswith("code/"))


DEFAULTS = {
    "Type": "batch",
    "Meta": None,
    "Orch.Run": {"Script": {}},
    "group.Count": 1,
    "group.RestartPolicy.Attempts": 0,
    "group.RestartPolicy.Mode": "fail",
    "group.ReschedulePolicy.Attempts": 0,
    "group.ReschedulePolicy.Unlimited": False,
    "task.Driver": "python",
    "task.Resources.MemoryMB": 1024,
    "task.Resources.CPU": 500,
    "task.Env": {"PYTHONUNBUFFERED": "1"},
    "task.Identity.Env": True,
    "task.KillTimeout": 30 * SECOND,
    "task.Orch.Checkpoint": "local/checkpoint",
    "plan.command": ["true"],
    "plan.python": "{}.{}".format(*sys.version_info),
    "plan.nodes": None,
    "plan.saving": SAVING,
}


@cases(
    "settings, expected",
    defaults=({}, DEFAULTS),
    settings_of_the_job=(
        {"name": "train", "priority": 70, "meta": {"team": "vision"}},
        {"Name": "train", "Priority": 70, "Meta.team": "vision"},
    ),
    limits=(
        {"retries": 2, "time_limit": "2d", "memory": "2GiB"},
        {
            "group.RestartPolicy.Attempts": 2,
            "plan.retries": 2,
            "group.MaxRunDuration": 48 * HOUR,
            "task.Resources.MemoryMB": 2048,
        },
    ),
    cores_replace_the_default_cpu=({"cores": 2}, {"task.Resources.Cores": 2, "task.Resources.CPU": 0}),
    variables=({"env": {"PYTHONUNBUFFERED": "0", "A": "b"}}, {"task.Env": {"PYTHONUNBUFFERED": "0", "A": "b"}}),
    secrets=(
        {"secrets": {"TOKEN": "value"}, "env": {"TOKEN": "plain"}},
        {"task.Env.TOKEN": "${secret.run.TOKEN}", "Orch.Run.OwnsSecrets": True, "task.Secrets.0.Name": "run"},
    ),
    an_image_with_its_own_stop_signal=({"image": "nginx"}, {"task.KillSignal": "SIGINT"}),
    a_kill_signal=({"kill_signal": "SIGUSR1"}, {"task.KillSignal": "SIGUSR1", f"task.Env.{KILL_SIGNAL}": "SIGUSR1"}),
    packages=({"pip": ["six"]}, {f"task.Env.{HAS_PACKAGES}": "1", "plan.pip": ["six"]}),
    a_gang=(
        {"nodes": 3, "gang_within": "meta.rack"},
        {"group.Count": 3, "plan.nodes": 3, "Orch.GangWithin": "${meta.rack}"},
    ),
    a_gang_within_a_variable=({"nodes": 2, "gang_within": "${meta.rack}"}, {"Orch.GangWithin": "${meta.rack}"}),
    a_bridge=({"network": "bridge"}, {"group.Networks.0.Mode": "bridge"}),
    ray=({"ray": True}, {"plan.ray": True, "plan.nodes": 1, "task.Resources.MemoryMB": 4096}),
    ports_of_the_host=(
        {"ports": [8888, "web"]},
        {"group.Networks.0.ReservedPorts.0.Value": 8888, "group.Networks.0.DynamicPorts.0.Label": "web"},
    ),
    ports_of_a_container=(
        {"ports": [8888], "image": "python"},
        {"group.Networks.0.Mode": "bridge", "group.Networks.0.DynamicPorts.0.To": 8888, "task.Driver": "docker"},
    ),
    a_container_without_ports=({"image": "python"}, {"group.Networks": None, "task.Config.network_mode": None}),
    containers_of_a_gang=(
        {"ports": [8888], "image": "python", "nodes": 2},
        {"task.Config.network_mode": "host", "group.Networks.0.ReservedPorts.0.Value": 8888},
    ),
    a_container_on_the_hosts_network=({"image": "python", "network": "host"}, {"task.Config.network_mode": "host"}),
    stored_paths=(
        {"outputs": ["./out/"], "checkpoint": "state", "publish": ["model:best", "log:logs"]},
        {
            "task.Orch.Outputs": ["local/code/out"],
            "task.Orch.Checkpoint": "local/code/state",
            "task.Orch.Publish": ["model:local/code/best", "log:local/code/logs"],
        },
    ),
    an_array=(
        {"array": "0-9%3", "checkpoint": "state", "outputs": ["out"], "publish": ["model:best"]},
        {
            "group.Count": 3,
            "task.Orch.Publish": ["model:items/best"],
            "plan.array.outputs": ["best", "out"],
            "plan.array.checkpoint": "state",
            "plan.stop": ["SIGINT", 30],
            "plan.reuse": None,
            "Orch.Run.Array.ItemDirectories": None,
        },
    ),
    directories_for_outputs=(
        {"array": "0-1", "outputs": ["out"], "item_directories": True},
        {"Orch.Run.Array.ItemDirectories": True},
    ),
    options_of_an_array=(
        {"array": "0-1", "publish": ["model:best"], "item_directories": True, "reuse": True, "kill_timeout": "9s"},
        {"Orch.Run.Array.ItemDirectories": True, "plan.reuse": True, "plan.stop": ["SIGINT", 9]},
    ),
)
def test_a_setting_reaches_the_job(run, settings, expected):
    job = run(**settings)
    assert {path: at(job, path) for path in expected} == expected


@cases(
    "settings, error, message",
    the_whole_directory_as_an_output=({"outputs": ["."]}, BadRequest, "a path inside the working directory"),
    the_whole_directory_as_a_checkpoint=({"checkpoint": "."}, BadRequest, "a path inside the working directory"),
    the_whole_directory_as_an_input=({"inputs": ["corpus:."]}, BadRequest, "not that directory itself"),
    the_whole_directory_is_published=({"publish": ["model:."]}, BadRequest, "not that directory itself"),
    secrets_in_regions=({"secrets": {"A": "b"}, "regions": ["east", "west"]}, BadRequest, "secrets are stored in one"),
    a_login_in_regions=({"pip": ["a @ https://me:word@a.invalid/a.whl"], "regions": ["east"]}, BadRequest, "the login"),
    resuming_in_regions=({"resume": "run", "regions": ["east", "west"]}, BadRequest, "checkpoint is stored in one"),
    an_empty_job_id=({"resume": ""}, TypeError, "resume is an earlier run"),
    a_number_to_resume=({"resume": 3}, TypeError, "resume is an earlier run"),
    a_generation_alone=({"generation": "0123abcd"}, TypeError, "generation is the ID"),
    an_empty_generation=({"resume": "run", "generation": ""}, TypeError, "generation is the ID"),
    a_number_as_a_generation=({"resume": "run", "generation": 3}, TypeError, "generation is the ID"),
    a_pair_as_an_input=({"inputs": [("corpus", "data")]}, TypeError, "inputs is a list of strings"),
    a_pair_to_publish=({"publish": [("model", "out")]}, TypeError, "publish is a list of strings"),
    a_root_beside_the_directory=({"root": "../other"}, BadRequest, "does not contain the working directory"),
    item_directories_without_an_array=({"item_directories": True, "outputs": ["out"]}, TypeError, "only to an array"),
    reuse_without_an_array=({"reuse": True}, TypeError, "reuse applies only to an array"),
    reuse_as_a_text=({"array": "0-1", "reuse": "yes"}, TypeError, "reuse is True or False"),
    a_file_as_the_checkpoint_of_items=({"array": "0-1", "checkpoint": "file"}, BadRequest, "checkpoint is a directory"),
    all_as_the_checkpoint_of_items=({"array": "0-1", "checkpoint": "."}, BadRequest, "checkpoint is a directory"),
    a_wrong_kill_timeout=({"array": "0-1", "kill_timeout": "soon"}, TypeError, "kill_timeout is a duration"),
)
def test_a_wrong_setting_registers_no_job(run, space, tmp_path, settings, error, message):
    (tmp_path / "file").touch()
    with pytest.raises(error, match=message):
        run(**settings)
    assert space.cluster.jobs() == []


@cases(
    "settings, stop",
    a_container=({"image": "python"}, ("SIGINT", 30)),
    an_own_signal=({"image": "python", "kill_signal": "usr1"}, ("SIGUSR1", 30)),
    a_timedelta=({"kill_timeout": timedelta(minutes=2)}, ("SIGINT", 120)),
    days=({"kill_timeout": "1d"}, ("SIGINT", 24 * HOUR / SECOND)),
)
def test_an_item_is_stopped_as_a_node_stops_a_task(settings, stop):
    assert item_stop(settings) == stop


@pytest.mark.parametrize("name", ["shutdown_delay", "idle_timeout", "start_timeout", "drain_timeout"])
def test_each_setting_that_is_declared_as_a_duration_takes_days(name, monkeypatch):
    monkeypatch.setattr("orch.sdk.launch.settings.serve_options.token_hex", lambda size: "ab" * size)
    in_days, in_hours = (ServeOptions({"name": "chat", name: text})._job("chat", 1, {}) for text in ("1d", "24h"))
    assert in_days.checked().to_json() == in_hours.checked().to_json()


def test_volumes_are_mounted_with_their_own_modes(node_space):
    options = RunOptions({"volumes": ["data:/in:ro", "data:/out"]})
    prepared = options.prepare("true", {"command": ["true"]}, {}, (), shown_as="", connect=lambda: node_space.client)
    group = prepared.job.checked().to_json()["TaskGroups"][0]
    mounts = [
        (mount["Destination"], mount["ReadOnly"], group["Volumes"][mount["Volume"]]["ReadOnly"])
        for mount in group["Tasks"][0]["VolumeMounts"]
    ]
    assert mounts == [("/in", True, True), ("/out", False, False)]
    prepared.files.store(node_space.client, (node_space.name, "run"))
    node_space.register()
    assert node_space.plan("run")["writable"] == ["/out"]


def test_inputs_published_paths_and_excluded_files_are_not_uploaded(run, space, tmp_path, caplog):
    write(tmp_path, dict.fromkeys(("main.py", "data/rows", "data/load.py", "best/old", "logs/old", "big"), "x"))
    space.cluster.data.put("corpus", tmp_path / "data")
    job = run(inputs=["corpus:data"], publish=["model:best", "log:logs"], exclude=["big"])
    assert code_of(space, job) == ["main.py"]
    assert job["task"]["Orch"]["Inputs"] == ["corpus@1:local/code/data"]
    assert "hides these files of the project from the run: data/load.py. " in caplog.text
    assert caplog.messages[-1].startswith("Input corpus@1 in ")


@cases(
    "settings, uploaded",
    a_run=({}, []),
    an_array=({"array": "0-1"}, []),
    an_included_file=({"include": ["out/config"]}, ["out/config"]),
    an_included_glob=({"include": ["**/c*g"]}, ["out/config"]),
    an_included_directory=({"include": ["out"]}, ["out/config", "out/part"]),
    an_included_checkpoint=({"include": ["out/saves"]}, ["out/saves/step"]),
    an_included_parent=({"include": ["."]}, []),
)
def test_only_include_uploads_what_is_published_or_checkpointed_by(run, space, tmp_path, caplog, settings, uploaded):
    write(tmp_path, dict.fromkeys(("main.py", "score", "out/config", "out/part", "out/saves/step"), "x"))
    job = run(publish=["model:out", "score:score"], checkpoint="out/saves", **settings)
    assert code_of(space, job) == ["main.py", *uploaded]
    (note,) = (text for text in caplog.messages if text.startswith("Not uploaded"))
    assert not any(name in note for name in uploaded) and "use -include PATH" in note


def test_a_tracked_env_file_is_not_uploaded_either(run, space, tmp_path):
    write(tmp_path, {"main.py": "x", "prod.vars": "KEY=private"})
    for words in (("init", "-q"), ("add", "."), ("commit", "-qm", "first")):
        git(tmp_path, *words)
    assert code_of(space, run(env_file="prod.vars")) == ["main.py"]


def test_a_repository_gives_its_commit_and_says_which_files_are_the_projects(run, space, tmp_path, caplog):
    write(tmp_path, {"data/labels.json": "{}", "data/.gitkeep": ""})
    for words in (("init", "-q"), ("add", "."), ("commit", "-qm", "first")):
        git(tmp_path, *words)
    write(tmp_path, {"data/local.py": "x"})
    space.cluster.data.put("corpus", tmp_path / "data")
    job = run(inputs=["corpus:data"])
    assert job["Orch"]["Run"]["Commit"] == git(tmp_path, "rev-parse", "HEAD")
    assert any(name.endswith("/HEAD") for name in space.upload(job["ID"]))
    assert "hides these files of the project from the run: data/labels.json. " in caplog.text


@cases(
    "settings, message",
    an_input=({"inputs": ["corpus:src"]}, "would replace src/main.py"),
    a_published_path=({"publish": ["model:src"]}, "without the files of src, .* but needs src/main.py"),
    a_checkpoint=({"checkpoint": "src"}, "add -include src/main.py"),
    the_suffix_of_an_earlier_release=({"publish": ["model:out:fresh"]}, "remove :fresh from model:out:fresh"),
)
def test_no_data_hides_the_script(space, tmp_path, settings, message):
    write(tmp_path, {"src/main.py": "x"})
    space.cluster.data.put("corpus", tmp_path / "src")
    with pytest.raises(BadRequest, match=message):
        orch.run_script(tmp_path / "src/main.py", cluster=space.cluster, working_dir=tmp_path, **settings)


def test_an_unknown_input_gets_the_nearest_name_unless_a_dependency_may_publish_it(run, space, tmp_path):
    write(tmp_path, {"rows": "1"})
    space.cluster.data.put("corpus", tmp_path)
    with pytest.raises(NotFound, match=r"the nearest name is corpus$"):
        run(inputs=["corpse:data"])
    space.register(task={"Orch": {"Publish": ["corpse:local/out"]}})
    assert run(inputs=["corpse:data"], after=["run"])["task"]["Orch"]["Inputs"] == ["corpse:local/code/data"]


@cases(
    "added, warning",
    an_equal_copy=("", "data has exactly the size of corpus@1"),
    a_changed_copy=("row", "data has about the size of corpus@1"),
)
def test_an_upload_of_named_data_gets_a_warning(run, space, tmp_path, caplog, added, warning):
    write(tmp_path, {"data/a": "x" * (1 << 20), "main.py": "x"})
    space.cluster.data.put("corpus", tmp_path / "data")
    write(tmp_path, {"data/a": "x" * (1 << 20) + added})
    run()
    assert warning in caplog.text


def test_a_program_gets_the_package_for_saves_although_its_text_does_not_name_them(run, tmp_path):
    write(tmp_path, {"main.py": "import training"})
    assert run("python", "main.py")["plan"]["saving"] == SAVING


@cases(
    "settings, files",
    a_root=({"root": ".."}, ["data/rows", "other", "src/main.py"]),
    an_included_path_above=({"include": ["../data"]}, ["data/rows", "src/main.py"]),
)
def test_a_program_starts_in_a_subdirectory_of_its_upload(run, space, tmp_path, settings, files):
    write(tmp_path, dict.fromkeys(("src/main.py", "data/rows", "other"), "x"))
    job = run(working_dir=tmp_path / "src", outputs=["../out"], checkpoint="state", meta={"a": "b"}, **settings)
    assert code_of(space, job) == files
    assert (job["plan"]["directory"], job["Orch"]["Run"]["Directory"], job["Meta"]) == ("src", "src", {"a": "b"})
    assert job["task"]["Orch"]["Outputs"] == ["local/code/out"]
    assert job["task"]["Orch"]["Checkpoint"] == "local/code/src/state"


def test_a_requirements_file_above_widens_the_upload_and_absolute_paths_stay(tmp_path):
    absolute = {"outputs": [str(tmp_path / "out")], "pip": [f"-r {tmp_path}/more.txt"]}
    settings, directory, is_whole = rooted({"working_dir": tmp_path / "a/b", "requirements": "../r.txt", **absolute})
    assert (settings["working_dir"], settings["requirements"], directory, is_whole) == (
        tmp_path / "a",
        "r.txt",
        "b",
        False,
    )
    assert {name: settings[name] for name in absolute} == absolute


@cases(
    "directory, here, top",
    where_the_run_started=("a/b", "/project/a/b", "../.."),
    elsewhere=("a/b", "/project/b", "."),
    a_run_that_started_at_the_top=("", "/project", "."),
)
def test_a_download_goes_to_the_top_of_the_upload(directory, here, top):
    assert top_for_download(directory, Path(here)) == Path(top)


@cases(
    "given, moved",
    inputs=({"inputs": ["corpus:data"]}, {"inputs": ["corpus:src/data"]}),
    published_paths=({"publish": ["model:../out"]}, {"publish": ["model:out"]}),
    requirements=({"pip": ["six", "-e .", "more.txt"]}, {"pip": ["six", "-e ./src", "./src/more.txt"]}),
    a_path_object=({"project": Path("lib")}, {"project": "src/lib"}),
    excluded_paths=({"exclude": ["./*.log", "*.pt", "../raw"]}, {"exclude": ["src/*.log", "*.pt", "./raw"]}),
)
def test_the_paths_of_a_rooted_run_start_at_the_root(tmp_path, monkeypatch, given, moved):
    (tmp_path / "src").mkdir()
    monkeypatch.chdir(tmp_path / "src")
    assert rooted({"root": "..", **given}).settings.items() >= {**moved, "working_dir": tmp_path}.items()


def test_only_a_relative_path_that_leaves_the_directory_widens_the_upload(tmp_path):
    settings = {"working_dir": tmp_path / "src", "include": ["../src/data", str(tmp_path / "other")]}
    assert rooted(settings) == (settings, "", True)
    assert rooted({**settings, "project": Path("../lib")})[1:] == ("src", False)


def test_the_output_of_a_job_is_an_input_without_a_name(space):
    space.register(task={"Orch": {"Outputs": ["local/code/out"]}})
    options = RunOptions({"inputs": ["job:run:out:data"], "namespace": space.name})
    prepared = options.prepare("true", {"command": ["true"]}, {}, (), shown_as="", connect=lambda: space.client)
    assert prepared.document["TaskGroups"][0]["Tasks"][0]["Orch"]["Inputs"] == ["job:run:out:local/code/data"]


def test_the_upload_records_the_command_line(run, space):
    with space.world.node(run("echo", "a b")["ID"], space.name) as remote:
        assert remote.describe().input.command == "echo 'a b'"


def test_a_run_is_constrained_to_the_nodes_that_have_its_python(run, monkeypatch):
    nodes = [python.Offer("3.14.0", versions, downloads=False) for versions in (["3.14.0"], ["3.14.0", "3.12.1"])]
    monkeypatch.setattr(python, "offers", lambda *_: nodes)
    assert "3.12.1" in [constraint["RTarget"] for constraint in run(python="3.12")["Constraints"]]


def prepare(client, plan=None, entries=None, shown_as="", **settings):
    options = RunOptions(settings)
    plan = plan or {"command": ["true"]}
    return options.prepare("true", plan, entries or {}, (), shown_as=shown_as, connect=lambda: client)


def entries_of(prepared):
    """The uploaded paths below `local`."""
    store = Chunks()
    entries = read_manifest(store, prepared.files.send(store)).entries
    return {entry.path.decode().removeprefix("local/") for entry in entries}


@pytest.mark.parametrize("as_list", [False, True])
def test_the_own_blocks_of_a_task_join_those_of_the_run(as_list):
    secret = Block(Name="own", Provider="nomad", Path="team/key")
    own = {"secret": [secret] if as_list else secret, "orch": {"checkpoint": "local/own"}}
    prepared = prepare(ScriptedClient(), secrets={"KEY": "value"}, outputs=["out"], disk="2GiB", cpus=2, **own)
    group = prepared.job.checked().to_json()["TaskGroups"][0]
    (task,) = group["Tasks"]
    assert [block["Name"] for block in task["Secrets"]] == ["run", "own"]
    assert (task["Orch"]["Outputs"], task["Orch"]["Checkpoint"]) == (["local/code/out"], "local/own")
    assert group["EphemeralDisk"]["SizeMB"] == 2048 and task["Resources"]["CPU"] != 500


def test_the_user_learns_what_is_not_uploaded_and_that_a_checkpoint_is_no_file(tmp_path, caplog):
    write(tmp_path, {".gitignore": "data", "data": "", "state.pt": ""})
    prepare(ScriptedClient(), working_dir=tmp_path, checkpoint="state.pt", publish=["model:absent"])
    assert [message.partition(":")[0] for message in caplog.messages] == [
        "'state.pt' is a file here, but a directory in the run",
        "Not uploaded (ignored by git)",
        "Not uploaded (in what the run publishes or checkpoints)",
    ]


def test_a_directory_that_cannot_be_read_is_explained(tmp_path, monkeypatch):
    def deny(*_, **__):
        raise PermissionError(13, "Permission denied", "private")

    monkeypatch.setattr(run_options, "survey", deny)
    with pytest.raises(BadRequest, match=r"cannot upload .*'private'; omit the file with -exclude"):
        prepare(ScriptedClient(), working_dir=tmp_path)


def test_the_upload_has_ignored_requirements_the_given_files_and_the_module_for_saves(tmp_path):
    write(tmp_path, {".gitignore": "*.txt", "needs.txt": "six", "main.py": ""})
    plan, entries = {"script": ["--", "main.py"]}, {"stdin": tmp_path / "needs.txt"}
    prepared = prepare(ScriptedClient([]), plan, entries, "shell", working_dir=tmp_path, requirements="needs.txt")
    assert entries_of(prepared) >= {"code/needs.txt", "stdin", f"{SAVING}/orch/__init__.py"}
    assert prepared.files.send(Chunks()).command == "shell"


@cases(
    "name, is_pattern",
    a_star=("*.pt", True),
    a_class_that_matches=("plot[12].png", True),
    a_question_mark_that_matches=("plot?.png", True),
    brackets_in_a_new_name=("run[3]", False),
    a_star_in_an_existing_name=("odd*", False),
)
def test_an_output_is_no_pattern(tmp_path, name, is_pattern):
    write(tmp_path, {"plot1.png": "", "odd*": ""})
    for check in (
        lambda: output_name(tmp_path, name),
        lambda: arrays.prepare({"array": "0", "outputs": [name], "working_dir": tmp_path}),
        lambda: prepare(ScriptedClient(), outputs=[name], working_dir=tmp_path),
    ):
        with pytest.raises(BadRequest, match="is a pattern") if is_pattern else nullcontext():
            assert check()


@cases(
    "settings",
    an_output={"outputs": ["~/results"]},
    a_checkpoint={"checkpoint": "~/ckpt"},
    a_published_path={"publish": ["model:~/model"]},
    an_input={"inputs": ["corpus:~/data"]},
    an_output_of_an_array={"array": "0-1", "outputs": ["~/results"]},
    a_checkpoint_of_an_array={"array": "0-1", "checkpoint": "~/ckpt"},
    from_a_subdirectory={"root": "..", "checkpoint": "~/ckpt"},
)
def test_a_declared_path_in_the_home_is_rejected_before_the_work(run, tmp_path, settings):
    write(tmp_path, {"project/main.py": ""})
    with pytest.raises(BadRequest, match="is in the run's home: use a path in the working directory"):
        run(working_dir=tmp_path / "project", **settings)


def test_a_timeout_may_have_days():
    assert timeout_seconds("1d12h") == 36 * 3600


def test_the_names_of_inputs_are_checked_before_the_upload_if_the_token_can_read_them():
    with pytest.raises(NotFound):
        prepare(ScriptedClient(NotFound("no such data")), inputs=["corpus:data"])
    assert prepare(ScriptedClient(Forbidden("denied")), inputs=["corpus:data"]).key[0] == "default"


def test_without_a_repository_only_hidden_scripts_get_a_warning(tmp_path, caplog):
    write(tmp_path, dict.fromkeys(("tools/deep/get.sh", "tools/rows", "data/rows", "out/old", "main.py"), ""))
    data = DataSettings.of({"inputs": ["a:tools", "b:data", "c:absent"], "publish": ["model:out"]}, tmp_path)
    assert data.hidden_paths(tmp_path, [tmp_path / "main.py"]) == ["tools", "data"]
    (warning,) = caplog.messages
    assert "from the run: tools/deep/get.sh. " in warning


def test_a_run_with_regions_stores_no_argument_from_the_shell(run, space, monkeypatch):
    monkeypatch.setenv("HUB_TOKEN", "made-up-key-0123456789")
    with pytest.raises(BadRequest, match=r"--token=<HUB_TOKEN> .* omit regions") as raised:
        run("echo", "--token=made-up-key-0123456789", regions=["east"])
    assert "made-up" not in str(raised.value)
    assert space.cluster.jobs() == []
