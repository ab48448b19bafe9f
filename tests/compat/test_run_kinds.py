"""What `pin_run_kinds.py` has stored is whole after an upgrade, and each kind of queued run gives its result."""

import hashlib
import math

import pytest

import orch
from orch.common.run_data.transfer import read_files
from orch.core.run_data.data_trees import tree_entries
from orch.core.run_data.manifest import chunks_of
from orch.model.values import HOUR
from orch.sdk.function.results import OutcomeReader, raised_by
from orch.sdk.launch.downloads.versions import open_chunks, own_manifests
from tests.compat.opening import (
    FOREVER,
    OWN_PYTHON,
    TIMEOUT,
    WITH_RUN_DATA,
    finalize,
    opened,
    python_of,
    replayed_tables,
    require_python,
    stdout_of,
)
from tests.compat.pin_run_kinds import (
    LARGE_ARGUMENT,
    LONG_LOG_LINES,
    OWN_ORCH,
    SHARED_ARGUMENT,
    SHELL_POOL,
    images,
    launch,
)
from tests.support import serving
from tests.support.marks import needs_isolation
from tests.support.pinned_data import read_expected
from tests.support.projects import cli
from tests.support.user_terminal import UserTerminal
from tests.support.wait import wait_until

pytestmark = pytest.mark.slow

WITH_KINDS = [path for path in WITH_RUN_DATA if "task_program" in read_expected(path)]
FROM_LEVEL_7 = [path for path in WITH_KINDS if "executor" in read_expected(path)["run_data"]["jobs"]]


@pytest.fixture(scope="module", params=WITH_KINDS, ids=lambda path: path.name)
def fixtures(request):
    return request.param


@pytest.fixture
def own_python(fixtures):
    if python_of(fixtures) != OWN_PYTHON:
        pytest.skip("only the Python that orch runs in has the node's orch")


@pytest.fixture(scope="module")
def stored(fixtures, tmp_path_factory):
    """A server without nodes."""
    with opened(fixtures, tmp_path_factory.mktemp("stored"), {}) as upgraded:
        yield upgraded


@pytest.fixture(scope="module", params=["before finalize", "after finalize"])
def resumed(request, fixtures, tmp_path_factory):
    """A server with new nodes for the queued runs."""
    require_python(fixtures)
    directory = tmp_path_factory.mktemp("resumed")
    with opened(fixtures, directory, {}) as upgraded:
        if request.param == "after finalize":
            finalize(upgraded.cluster.client)
        upgraded.add_node(host_volumes=(OWN_ORCH,))
        upgraded.add_node("n3", node_pool=SHELL_POOL)
        yield upgraded


@pytest.fixture
def queued(fixtures, resumed):
    """Gives the handle of a queued run. Afterwards checks that the run had the task program of its own upload."""
    runs = []

    def job(kind):
        runs.append(resumed.job(f"queued {kind}"))
        return runs[-1]

    yield job
    for run in runs:
        programs = [
            path
            for alloc in run.allocations()
            for path in resumed.directory.glob(f"n?/alloc/{alloc['ID']}/main/local/lib/orch_task.zip")
        ]
        digests = {hashlib.sha256(path.read_bytes()).hexdigest() for path in programs}
        assert digests == {read_expected(fixtures)["task_program"]}


def check_public_objects(objects):
    assert objects["tls"] == orch.TLS(ca="ca.pem")
    for client in (objects["client"], objects["cluster"].client, objects["handle"].client):
        assert type(client) is orch.Client
        assert (client.address, client.token, client.namespace) == ("https://orch.example:4646", "a-token", "team")
    assert type(objects["cluster"]) is orch.Cluster
    task = orch.Task("greet", orch.Driver("python", args=["-V"]), memory="64MiB")
    assert objects["builder"].to_hcl() == orch.Job("report", orch.Group("main", task), type="batch").to_hcl()
    handle, endpoint, error = objects["handle"], objects["endpoint"], objects["remote error"]
    assert (type(handle), handle.id, handle.namespace) == (orch.JobHandle, "report", "team")
    assert (type(endpoint), endpoint.job.id) == (orch.EndpointHandle, "chat")
    assert (type(error), str(error)) == (orch.RemoteError, "division by zero")
    assert (error.traceback, error.call) == ("the traceback", 3)
    assert (type(objects["error"]), str(objects["error"])) == (orch.NotFound, "no such job")
    assert objects["function"] is orch.save_complete


def check_kept_calls(cluster, job_id, stage):
    """The worker's state passes from the first call to the third."""
    first, failed, last = (cluster.job(job_id, call=position) for position in range(3))
    assert first.result(TIMEOUT) == ([4], stage)
    with pytest.raises(orch.RemoteError, match="has no len"):
        failed.result(TIMEOUT)
    assert last.result(TIMEOUT) == ([4, len(LARGE_ARGUMENT)], stage)
    logs = [list(call.logs()) for call in (first, failed, last)]
    assert logs == [["measuring str"], ["measuring NoneType"], ["measuring bytes"]]
    progress = cluster.job(job_id).progress()
    assert (progress.total, progress.succeeded, progress.failed) == (3, 2, 1)


def files_in(directory):
    paths = [path for path in directory.rglob("*") if path.is_file()]
    files = {path.relative_to(directory).as_posix(): path.read_bytes() for path in paths}
    return {name: content for name, content in files.items() if not name.startswith(".orch")}


def test_a_result_with_public_objects_loads(stored):
    check_public_objects(stored.job("public objects").result(TIMEOUT))


def test_the_calls_of_a_kept_worker_are_read(stored):
    check_kept_calls(stored.cluster, stored.job("kept worker").id, "before")


def test_the_new_files_of_a_run_are_downloaded(stored, tmp_path):
    stdout_of(stored, tmp_path, "job", "outputs", "-new", stored.job("new files").id)
    assert files_in(tmp_path) == {"logs/deep/copy.txt": "Grüße".encode(), "score.txt": b"1\n2\n3\n"}


def test_the_note_and_the_warning_of_a_version_are_read(stored, fixtures):
    (noted,) = stored.cluster.data.show("later").versions
    assert (noted.note, noted.meta, noted.inputs[0]) == ("Größe", {"loss": "0.5"}, "corpus@1")
    warnings = stored.cluster.data.show("mixed").versions[0].warnings
    has_uploaded_files = fixtures.name.startswith("0.6.0")  # later releases publish only what the run wrote
    assert ["uploaded" in warning for warning in warnings] == [True] * has_uploaded_files


def test_a_version_that_reuses_a_pack_outlasts_the_first_version(stored, tmp_path):
    data, client = stored.cluster.data, stored.cluster.client
    with open_chunks(client) as store:
        entries = [tree_entries(read_files(store, own_manifests(client, f"images@{number}"))) for number in (1, 2)]
    assert set(chunks_of(entries[0])) < set(chunks_of(entries[1]))
    data.get("images@1", tmp_path / "1")
    data.delete("images@1")
    data.get("images@2", tmp_path / "2")
    assert [files_in(tmp_path / name) for name in "12"] == [images(1), images(2)]


@needs_isolation
def test_a_queued_script_runs(queued):
    assert list(queued("script").wait("complete", TIMEOUT).logs()) == ["Grüße after"]


READY, EXITED = "the shell is ready", "the shell has exited with "
ATTACH = (
    'd=$NOMAD_SECRETS_DIR; until [ -p "$d/shell.open" ]; do sleep 1; done; . "$d/shell.env"; exec 9> "$d/shell.open"; '
    'TERM=$1 "$(command -v bash || command -v sh)" 9>&-; code=$?; echo $code >&9; exit $code'
)
"""The session that `orch shell` opens below level 7, where the shell's run only waits."""


def check_waiting_shell(resumed, shell, directory):
    assert READY in shell.logs(follow=True)
    (alloc,) = shell.allocations()
    attach = ["alloc", "exec", alloc["ID"], "sh", "-c", ATTACH, "sh", "dumb"]
    session = cli(resumed, directory, *attach, stdin="cat greeting.txt; exit 7\n", timeout=TIMEOUT)
    assert (session.stdout, session.returncode) == ("Grüße", 7), session.stderr
    assert list(shell.wait("complete", TIMEOUT).logs()) == [READY, f"{EXITED}7"]


def check_run_of_bash(resumed, shell, directory):
    wait_until(lambda: shell.state()["State"] == "running", "the shell's start", interval=0.1)
    with UserTerminal(resumed, directory) as terminal:
        terminal.press(f"orch shell {shell.id}\r")
        terminal.until("Back in the shell")
        terminal.press("cat greeting.txt; exit 7\r")
        terminal.until("Grüße")
        assert terminal.exit_code() == 7


@needs_isolation
def test_a_queued_shell_takes_a_session(fixtures, resumed, tmp_path):
    # Another process has built this upload, so its bytecode need not have the digest that `queued` expects.
    shell = resumed.job("queued shell").wait("running", TIMEOUT)
    check = check_run_of_bash if fixtures in FROM_LEVEL_7 else check_waiting_shell
    check(resumed, shell, tmp_path)


@needs_isolation
@pytest.mark.usefixtures("own_python")
def test_a_queued_function_runs_beside_the_orch_of_its_node(queued):
    assert queued("function").result(TIMEOUT) == (12, "after")


@needs_isolation
@pytest.mark.usefixtures("own_python")
def test_a_queued_function_gets_and_returns_public_objects(queued):
    check_public_objects(queued("public objects").result(TIMEOUT))


@needs_isolation
def test_a_queued_map_makes_all_its_calls(queued):
    first, failed, last = queued("map").results(TIMEOUT, return_errors=True)
    assert (first, last) == ((12, "after"), (3, "after"))
    assert isinstance(failed, orch.RemoteError) and "ZeroDivisionError" in str(failed)


@needs_isolation
def test_a_queued_array_runs_all_its_items(queued, tmp_path):
    array = queued("array")
    array.download(tmp_path, timeout=TIMEOUT)
    assert [item.exit_code for item in array.items()] == [0, 0, 0]
    assert files_in(tmp_path) == {f"out/{index}": f"Grüße {index} after\n".encode() for index in range(3)}


@needs_isolation
def test_a_queued_kept_worker_makes_its_calls_and_leaves(queued, resumed):
    worker = queued("kept worker")
    check_kept_calls(resumed.cluster, worker.id, "after")
    worker.wait("complete", TIMEOUT)


@needs_isolation
def test_a_queued_release_of_an_endpoint_serves(fixtures, queued, resumed):
    token = read_expected(fixtures)["run_data"]["endpoint_token"]
    endpoint = orch.EndpointHandle(queued("endpoint"))
    with resumed.ingresses(), serving.request(endpoint.url, token) as response:
        assert (response.status, response.read().decode()) == (200, "Grüße after")


# --- what level 7 is the first to store ------------------------------------------------------------------------------


@pytest.fixture(scope="module", params=FROM_LEVEL_7, ids=lambda path: path.name)
def recent(request):
    return request.param


@pytest.fixture(scope="module")
def jobs(recent):
    """The IDs by kind."""
    return read_expected(recent)["run_data"]["jobs"]


@pytest.fixture(scope="module")
def rows(recent, jobs, tmp_path_factory):
    """Gives a run's rows in a table. A server would end what has a date, such as a hold or a notification."""
    tables = replayed_tables(recent, tmp_path_factory.mktemp("replayed"))
    return lambda table, kind: [row for row in tables[table] if row.get("JobID", row.get("ID")) == jobs[kind]]


@pytest.fixture(scope="module")
def recent_stored(recent, tmp_path_factory):
    with opened(recent, tmp_path_factory.mktemp("stored"), {}) as upgraded:
        yield upgraded


@pytest.fixture(scope="module")
def recent_resumed(recent, tmp_path_factory):
    require_python(recent)
    with opened(recent, tmp_path_factory.mktemp("resumed"), {"history.output_retention": FOREVER}) as upgraded:
        upgraded.add_node()
        upgraded.add_node("n3", node_pool=SHELL_POOL)
        yield upgraded


def test_the_causes_and_the_whole_log_of_failed_runs_are_read(recent_stored):
    raised = recent_stored.job("exception")
    assert raised.state()["Cause"] == "ValueError: loss is NaN"
    assert list(raised.logs()) == [str(number) for number in range(LONG_LOG_LINES)]
    assert recent_stored.job("array without output").state()["Cause"] == "no item has written the output out"
    assert recent_stored.job("cancelled range").progress().failed == 1000
    assert recent_stored.job("exit codes").state()["ExitCode"] == 5


def test_children_keep_their_parent_and_their_owner(recent_stored, rows, jobs):
    accessor = recent_stored.cluster.client.get("/v1/acl/token/self").data["AccessorID"]
    (parent,), (child,), (kept,) = (rows("jobs", kind) for kind in ("parent", "child", "kept child"))
    (history,) = rows("job_history", "child")
    assert [row["ParentRuns"] for row in (child, kept, history)] == [[jobs["parent"]]] * 3
    assert [job["OwnerAccessor"] for job in (parent, child, kept)] == [accessor] * 3
    assert (parent["Stop"], kept.get("Stop", False)) == (True, False)
    assert list(recent_stored.job("child").logs()) == ["Grüße"]


def test_a_held_run_keeps_its_failure_its_extension_and_its_notification(recent_stored, rows):
    (alloc,) = rows("allocs", "held")
    transition = alloc["DesiredTransition"]
    end = alloc["TaskStates"]["main"]["HeldSince"] + 3 * HOUR
    assert (alloc["ClientStatus"], transition["HoldTime"]) == ("running", 3 * HOUR)
    assert alloc["CreateTime"] + transition["TimeLimit"] == end
    assert [(row["Event"], row["Cause"]) for row in rows("notifications", "held")] == [("failed", "exited with code 3")]
    state = recent_stored.job("held").state()
    assert (state["Cause"], state["ExitCode"]) == ("exited with code 3", 3)


def test_a_compacted_call_log_has_each_value_exception_and_output(recent_stored, rows, jobs):
    assert any(".from-" in record["Name"] for record in rows("data_records", "executor"))
    cluster = recent_stored.cluster
    calls = [cluster.job(jobs["executor"], call=position) for position in range(12)]
    (failed,) = OutcomeReader(cluster.client, "default", jobs["executor"], math.inf).read_call(0, 0).outcomes
    assert repr(raised_by(failed)) == repr(ValueError("invalid literal for int() with base 10: 'four'"))
    assert list(calls[1].logs()) == ["Grüße"]
    assert [call.result(TIMEOUT) for call in calls[1:]] == [None, *range(2, 12)]


@needs_isolation
def test_a_queued_executor_makes_its_batched_calls_and_those_that_share_data(recent_resumed):
    pool = recent_resumed.job("queued executor")
    values = [recent_resumed.cluster.job(pool.id, call=position).result(TIMEOUT) for position in range(5)]
    assert values == [0, 1, 2, SHARED_ARGUMENT.count(0), SHARED_ARGUMENT.count(1)]
    pool.wait("complete", TIMEOUT)


@needs_isolation
def test_a_schedule_launches_its_release_with_its_secret(recent_resumed):
    earlier, schedule = recent_resumed.job("launch"), recent_resumed.job("schedule")
    later = launch(recent_resumed.cluster, schedule.id).wait("complete", TIMEOUT)
    assert [list(run.logs()) for run in (earlier, later)] == [["Grüße before sesame"], ["Grüße after sesame"]]
    (release,) = {run.describe()["Orch"]["Run"]["Release"] for run in (schedule, earlier, later)}
    assert release


@needs_isolation
def test_a_collected_run_is_repeated_from_the_upload_that_history_keeps(recent_resumed, jobs, tmp_path):
    job_id = stdout_of(recent_resumed, tmp_path, "retry", "-detach", jobs["collected"]).strip()
    recent_resumed.cluster.job(job_id).wait("complete", TIMEOUT).download(tmp_path)
    assert (tmp_path / "out/deep/größe.txt").read_text() == "uploaded"


@needs_isolation
def test_a_queued_detached_shell_is_held_and_entered(recent_resumed, tmp_path):
    shell = recent_resumed.job("queued detached shell")
    wait_until(lambda: shell.state()["State"] == "held", "the hold", interval=0.1)
    session = cli(recent_resumed, tmp_path, "shell", shell.id, stdin="cat greeting.txt; exit 7\n", timeout=TIMEOUT)
    assert (session.stdout, session.returncode) == ("Grüße", 7), session.stderr
