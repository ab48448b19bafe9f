"""The rules of an array's worker, its items' processes and their directories, each with a real worker."""

import os
import signal
from pathlib import Path

import pytest

from orch.task.items import item_plan, item_rules
from orch.task.items.spool import Spool
from tests.support.cases import cases
from tests.support.projects import write
from tests.support.wait import wait_until

TWO = ((0, 2, 1),)
FIVE_AND_SIX = ((5, 7, 1),)
"""Items whose indexes are not their positions."""
FOREVER = 'touch "$shared/started"; while :; do sleep 0.02; done'
COUNT = 'echo >> "$shared/attempts"; n=$(wc -l < "$shared/attempts"); echo attempt $n; '
SAVE = 'touch "$ORCH_CHECKPOINT_DIR/step"; '


@pytest.mark.parametrize(
    ("script", "settings", "exit_code", "error", "attempts"),
    [
        ("true", {"retries": 2}, 0, "", 1),
        ("exit 3", {}, 3, "exit code 3", 1),
        ("exit 3", {"retries": 2}, 3, "exit code 3", 3),
        ("[ $n = 2 ]", {"retries": 2}, 0, "", 2),
        ("exit 3", {"retries": 2, "final_exit_codes": [3]}, 3, "exit code 3", 1),
        ("exit 4", {"retries": 1, "final_exit_codes": [3]}, 4, "exit code 4", 2),
        ("echo a$n >&2; echo b >&2; exit 1", {"retries": 1}, 1, "a2\nexit code 1: b", 2),
        ("kill -TERM $$", {}, 143, "ended by signal 15 (Terminated)", 1),
        ("kill -KILL $$", {}, 137, "ended by signal 9 (Killed), perhaps at the memory limit", 1),
        ("kill -PIPE $$", {}, 141, "ended by signal 13 (Broken pipe)", 1),
        ("kill -XFSZ $$", {}, 153, "ended by signal 25 (File size limit exceeded)", 1),
        ("read line", {}, 1, "exit code 1", 1),
    ],
)
def test_an_items_outcome_is_that_of_its_last_attempt(bench, script, settings, exit_code, error, attempts):
    assert bench.start_array(COUNT + script, **settings).finish() == bool(error)
    assert (bench.item().exit_code, bench.item().error) == (exit_code, error)
    assert bench.log() == "".join(f"attempt {number + 1}\n" for number in range(attempts))
    assert bench.stderr.count("item 0 runs again") == attempts - 1
    assert ("item 0 has failed" in bench.stderr) == ("orch job items -failed job" in bench.stderr) == bool(error)


def test_positions_count_through_all_ranges_and_each_item_has_its_own_log(bench):
    assert bench.start_array('printf "$i\\nof $ORCH_ARRAY_SIZE"', ranges=[(5, 6, 1), (10, 15, 2)]).finish() == 0
    assert [(bench.item(position).item, bench.log(position)) for position in range(4)] == [
        (index, f"{index}\nof 4") for index in (5, 10, 12, 14)
    ]
    assert bench.stdout == "".join(f"[item {index}] {index}\n[item {index}] of 4\n" for index in (5, 10, 12, 14))


def test_each_attempt_starts_in_the_runs_directory(bench):
    (bench.code / "sub").mkdir()
    bench.start_array('touch new; basename "$PWD"', ranges=TWO, plan={"directory": "sub"}).finish()
    assert [bench.log(0), bench.log(1)] == ["sub\n", "sub\n"]


def test_the_error_has_only_the_end_of_stderr(bench):
    bench.start_array("printf %05000d 7 >&2; exit 1").finish()
    assert bench.item().error == "exit code 1: " + "7".zfill(2048)


def test_an_item_is_killed_if_it_ignores_the_signal_at_its_timeout(bench):
    assert bench.start_array(f"trap '' TERM; {FOREVER}", timeout=0.1, grace=0.05).finish() == 1
    assert (bench.item().exit_code, bench.item().error.rpartition("\n")[2][:21]) == (124, "timed out after 0.1 s")


def test_a_cancelled_item_gets_the_kill_signal_and_neither_a_retry_nor_an_outcome(bench):
    script = f"""[ $i = 1 ] && exit; {COUNT} trap 'touch "$shared/saved"; exit 0' TERM; {FOREVER}"""
    bench.start_array(script, ranges=TWO, retries=1).await_file("started")
    bench.cancel(0)
    bench.finish()
    assert (bench.shared / "saved").exists()
    assert (bench.shared / "attempts").read_text() == "\n"
    assert [row["Call"] for exchange in bench.exchanges for row in exchange.get("Outcomes", ())] == [1]


def test_a_stopped_item_has_no_outcome_and_keeps_its_claim_and_its_files(bench):
    bench.start_array(f"trap '{SAVE} exit 0' TERM; {FOREVER}", ranges=FIVE_AND_SIX).await_file("started")
    bench.process.terminate()
    assert bench.finish() == 128 + signal.SIGTERM
    assert (bench.outcomes, bench.claims()) == ({}, (0,))
    assert (bench.local / "items/checkpoint/step").exists()
    assert (bench.local / "items/running").read_bytes().split()[:3] == [b"R", b"0", b"5"]


@pytest.mark.parametrize("name", ["HUP", "QUIT", "USR1", "USR2"])
def test_a_signal_for_the_program_does_not_stop_the_worker(bench, name):
    bench.start_array(f"trap 'echo got; exit 0' {name}; {FOREVER}").await_file("started")
    bench.process.send_signal(signal.Signals[f"SIG{name}"])
    assert (bench.finish(), bench.log()) == (0, "got\n")


def test_a_program_that_cannot_start_fails_the_worker_and_no_item(bench):
    assert bench.start_array("", ranges=TWO, plan={"command": ["/missing"]}).finish() == 126
    assert (bench.outcomes, bench.claims()) == ({}, ())


@pytest.mark.parametrize(("retries", "starts"), [(0, 2), (1, 3)])
def test_an_item_that_kills_its_worker_fails_after_one_free_kill(bench, retries, starts):
    script = f"[ $i = 6 ] && ls && exit; {COUNT} touch left; kill -KILL $PPID"
    for _ in range(starts):
        assert bench.start_array(script, ranges=FIVE_AND_SIX, retries=retries).finish() == -signal.SIGKILL
    assert bench.start_array(script, ranges=FIVE_AND_SIX, retries=retries).finish() == 1
    assert (bench.item().item, bench.item().exit_code) == (5, 137) and f"killed {starts} times" in bench.item().error
    assert (bench.item(1).error, bench.log(1)) == ("", "")


PLACES = {"code": "new", "out": "out/a", "checkpoint": "$ORCH_CHECKPOINT_DIR/a", "home": "$HOME/a"}
PLACES |= {"tmp": "../../tmp/a", "cache": "$HOME/.cache/a", "alloc": "$shared/a"}
LOOK_AND_WRITE = "".join(f'[ -e "{path}" ] && printf "{name} "; touch "{path}"; ' for name, path in PLACES.items())


@pytest.mark.parametrize(
    ("settings", "found"),
    [
        pytest.param({"ranges": TWO}, "cache alloc", id="the next item"),
        pytest.param({"ranges": TWO, "plan": {"reuse": True}}, "code home tmp cache alloc", id="with reuse"),
        pytest.param({"retries": 1}, "code out checkpoint home tmp cache alloc", id="a retry with a save"),
    ],
)
def test_what_a_later_attempt_finds(bench, settings, found):
    (bench.local / "home/.cache").mkdir()
    bench.start_array(f"mkdir -p out; {LOOK_AND_WRITE} exit 1", **settings).finish()
    assert bench.log(max(bench.outcomes)).split() == found.split()


def test_an_uploaded_file_is_restored_and_each_item_keeps_what_it_wrote(bench):
    (bench.code / "data").write_text("uploaded\n")
    bench.start_array("cat data; ls; echo $i > data; echo $i > model", ranges=TWO, outputs=[]).finish()
    assert bench.log(0) == bench.log(1) == "uploaded\ndata\n"
    assert bench.stored_files() == {f"{index}/{name}": f"{index}\n" for index in (0, 1) for name in ("data", "model")}


def test_an_item_keeps_its_home_but_no_by_product_and_no_scratch(bench):
    (bench.code / "run.sh").write_text("")
    script = "chmod +x run.sh; mkdir tmp __pycache__; touch tmp/a __pycache__/a tmp2 ~/model ~/.netrc ~/big"
    bench.start_array(script, outputs=[], plan={"scratch": ["local/code/tmp", "local/home/big"]}).finish()
    assert bench.stored_files().keys() == {"0/tmp2", "0/home/model"}


def test_with_reuse_only_the_declared_outputs_leave_the_worker(bench):
    bench.start_array("mkdir out; touch out/a; echo $i >> log", ranges=TWO, plan={"reuse": True}).finish()
    assert (bench.stored_files().keys(), (bench.code / "log").read_text()) == ({"0/out/a", "1/out/a"}, "0\n1\n")


def test_a_process_that_an_item_leaves_is_killed_before_the_next_item(bench):
    leave = 'setsid sleep 600 > /dev/null 2>&1 & echo $! > "$shared/pid"'
    bench.start_array(f'if [ $i = 0 ]; then {leave}; else ! kill -0 $(cat "$shared/pid"); fi', ranges=TWO)
    assert bench.finish() == 0


@pytest.mark.parametrize(
    ("script", "settings", "is_stored", "requests"),
    [
        ("exit 1", {"retries": 1}, False, []),
        ("touch notes; exit 1", {"retries": 1}, False, []),
        (SAVE, {}, False, [("store", 0, "deliberate", True)]),
        (SAVE + 'rm "$ORCH_CHECKPOINT_DIR/step"', {}, False, [("store", 0, "deliberate", True)]),
        (SAVE, {"checkpoint": "ckpt"}, False, [("store", 0, "deliberate", False)]),
        (SAVE + "exit 1", {}, False, [("store", 0, "failed", False)]),
        (SAVE + "kill -KILL $$", {}, False, [("store", 0, "killed", False)]),
        (SAVE + "exit 137", {"retries": 1}, False, [("retry", 0, "killed"), ("store", 0, "killed", False)]),
        ("true", {}, True, [("restore", 0), ("store", 0, "deliberate", False)]),
        ("exit 1", {"retries": 1}, True, [("restore", 0), ("retry", 0, "failed"), ("store", 0, "failed", False)]),
    ],
)
def test_what_the_node_is_asked_about_a_checkpoint(bench, script, settings, is_stored, requests):
    bench.grant["Checkpointed"] = [0] if is_stored else []
    bench.start_array(script, **settings).finish()
    assert bench.requests == requests


def test_an_item_whose_checkpoint_cannot_be_restored_fails_and_leaves_nothing(bench):
    bench.grant["Checkpointed"] = [0]
    bench.rejected = {"restore_checkpoint"}
    bench.start_array('echo ran; ls "$ORCH_CHECKPOINT_DIR"', ranges=FIVE_AND_SIX).finish()
    assert (bench.item().item, bench.item().exit_code, bench.log(0), bench.log(1)) == (5, 126, "", "ran\n")
    assert "over the quota" in bench.item().error


def test_a_checkpoint_that_is_not_stored_is_a_warning(bench):
    bench.rejected = {"store_checkpoint"}
    assert bench.start_array(SAVE, checkpoint="ckpt").finish() == 0
    assert "warning: the checkpoint of item 0 is not stored" in bench.stderr


def test_the_declared_outputs_and_the_other_files_are_in_a_manifest(bench):
    bench.start_array("mkdir out; echo $i > out/a; touch other", ranges=[(7, 8, 1)]).finish()
    assert bench.manifests == [{"7/out/a": "7\n", "7/other": ""}]
    assert bench.item().manifest and bench.item().listing_bytes


def test_an_item_fails_if_its_outputs_are_rejected(bench):
    bench.rejected = {"store_outputs"}
    assert bench.start_array("mkdir out; touch out/a").finish() == 1
    assert "cannot be stored" in bench.item().error


@pytest.mark.parametrize(
    ("reason", "stderr", "error"),
    [("why", b"", "why"), ("why", b"last\n\n", "why: last"), ("why", b"a\n\xff", "a\nwhy: \ufffd")],
)
def test_the_last_line_of_an_error_starts_with_the_reason(reason, stderr, error):
    assert item_rules.error_text(reason, stderr) == error


def test_only_a_link_to_a_stored_place_gets_another_target(local):
    write(local, {"results/model": ""})
    for name, target in {"model": "../results/model", "absent": "../tmp", "system": "/usr"}.items():
        Path(name).symlink_to(target)
    spool = Spool(f"{local}/.orch/outputs", str)
    spool.add(0, {name: os.lstat(name) for name in ("model", "absent", "system", "../results/model")})
    links = {path.name: str(path.readlink()) for path in (local / ".orch/outputs/0").iterdir() if path.is_symlink()}
    assert links == {"model": "parent/results/model", "absent": "../tmp", "system": "/usr"}


def test_a_retry_keeps_a_checkpoint_that_lies_below_an_output(bench):
    bench.start_array("ls out out/ckpt; touch out/a out/ckpt/step; exit 1", retries=1, checkpoint="out/ckpt").finish()
    assert bench.log().split() == ["out:", "ckpt", "out/ckpt:", "out:", "a", "ckpt", "out/ckpt:", "step"]


def test_an_item_has_its_line_and_its_checkpoint_goes_by_its_index(bench):
    (bench.local / item_plan.LINES).parent.mkdir(parents=True)
    (bench.local / item_plan.LINES).write_text("firstsecond")
    (bench.local / item_plan.OFFSETS).write_bytes(b"".join(map(item_plan.OFFSET.pack, (0, 5, 11))))
    bench.grant["Checkpointed"] = [1]
    bench.start_array('printf "$ORCH_ARRAY_LINE"; printf $i >&2', ranges=[(7, 9, 1)], has_lines=True).finish()
    assert [(bench.log(position), bench.item(position).stderr.inline()) for position in (0, 1)] == [
        ("first", b"7"),
        ("second", b"8"),
    ]
    assert bench.requests == [("restore", 8), ("store", 8, "deliberate", False)]


def test_an_error_has_no_stderr_of_an_earlier_attempt(bench):
    bench.start_array(COUNT + "[ $n = 1 ] && echo first >&2; exit 1", retries=1).finish()
    assert bench.item().error == "exit code 1"


def test_a_cancelled_item_gets_the_runs_own_signal_and_the_time_to_save(bench):
    script = f"""trap 'sleep 0.05; touch "$shared/saved"; exit' USR2; {FOREVER}"""
    bench.start_array(script, plan={"stop": ("SIGUSR2", 60)}).await_file("started")
    bench.cancel(0)
    bench.finish()
    assert (bench.shared / "saved").exists()


def test_the_outcome_of_an_item_that_kills_its_worker_has_the_last_log(bench):
    script = 'echo last; until [ -s "$NOMAD_TASK_DIR/.orch/item-stdout" ]; do :; done; kill -KILL $PPID'
    assert [bench.start_array(script).finish() for _ in range(3)] == [-signal.SIGKILL, -signal.SIGKILL, 1]
    assert bench.log() == "last\n"


def test_outputs_that_a_killed_worker_has_left_are_not_stored(bench):
    write(bench.local, {".orch/outputs/5/out/a": "old"})
    bench.start_array("mkdir out; touch out/a").finish()
    assert bench.manifests == [{"0/out/a": ""}]


def test_a_worker_that_cannot_prepare_an_item_gives_up_its_claims(bench):
    assert bench.start_array("", plan={"directory": "missing"}).finish() == 75
    assert (bench.outcomes, bench.claims()) == ({}, ())
    assert "the worker cannot prepare the next item" in bench.stderr


def test_a_failure_on_a_broken_disk_is_no_outcome(bench):
    bench.break_disk()
    assert bench.start_array("exit $i", ranges=TWO).finish() == 1
    assert list(bench.outcomes) == [0] and "cannot write to its node's disk" in bench.stderr


def test_a_stop_reports_the_earlier_items_before_the_running_item_ends(bench):
    script = (
        """[ $i != 2 ] && exit; trap '' TERM; touch "$shared/started"; until [ -e "$shared/go" ]; do sleep 0.02; done"""
    )
    bench.prelude = "claims.REPORT_SECONDS = claims.BATCH_SECONDS = 600"
    bench.start_array(script, ranges=[(0, 4, 1)]).await_file("started")
    bench.process.terminate()
    try:
        wait_until(lambda: (list(bench.outcomes), bench.claims()) == ([0, 1], (2,)))
    finally:
        (bench.shared / "go").touch()
    assert bench.finish() == 128 + signal.SIGTERM


def test_the_runs_own_kill_signal_stops_the_worker_which_stores_the_finished_items(bench):
    bench.environment["ORCH_KILL_SIGNAL"] = "SIGUSR1"
    bench.start_array(f"[ $i = 0 ] && touch model && exit; {FOREVER}", ranges=TWO).await_file("started")
    bench.process.send_signal(signal.SIGUSR1)
    assert (bench.finish(), list(bench.outcomes), bench.claims()) == (128 + signal.SIGUSR1, [0], (1,))
    assert bench.stored_files() == {"0/model": ""}


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_program_has_the_time_to_save_after_its_shell_has_ended(bench, is_cancelled):
    saving = """trap 'sleep 0.1; touch "$NOMAD_ALLOC_DIR/saved"; exit' TERM"""
    write(bench.code, {"train.sh": f"shared=$NOMAD_ALLOC_DIR; {saving}; {FOREVER}"})
    bench.start_array("sh train.sh > /dev/null 2>&1; exit").await_file("started")
    bench.cancel(0) if is_cancelled else bench.process.terminate()
    bench.finish()
    assert (bench.shared / "saved").exists()


def test_the_exit_of_an_orphan_is_not_that_of_the_item(bench):
    orphan = """(sh -c 'echo $$ > "$NOMAD_ALLOC_DIR/pid"; exit 9' &)"""
    is_reaped = '[ -s "$shared/pid" ] && [ ! -e "/proc/$(cat "$shared/pid")" ]'
    assert bench.start_array(f"{orphan}; until {is_reaped}; do sleep 0.01; done; echo whole").finish() == 0
    assert bench.log() == "whole\n"


def test_a_helper_may_finish_the_outputs_after_the_items_exit(bench):
    bench.prelude = "from orch_task.items import leftovers; leftovers.EXIT_SECONDS = 60"
    write(bench.code, {"helper.sh": 'touch "$NOMAD_ALLOC_DIR/apart"; sleep 0.1; mkdir out; touch out/late'})
    bench.start_array('setsid sh helper.sh > /dev/null 2>&1 & until [ -e "$shared/apart" ]; do :; done').finish()
    assert bench.manifests == [{"0/out/late": ""}]


def test_a_line_that_arrives_in_parts_has_one_prefix_in_the_tasks_log(bench):
    bench.start_array('printf a; until [ -s "$NOMAD_TASK_DIR/.orch/item-stdout" ]; do :; done; echo b').finish()
    assert (bench.stdout, bench.log()) == ("[item 0] ab\n", "ab\n")


DELETE = 'code=$(pwd -P); cd ..; rmdir "$code"; '
REPLACE = DELETE + 'mkdir "$code"; cd "$code"; '


@pytest.mark.parametrize("plan", [{}, {"reuse": True}], ids=["alone", "reuse"])
def test_an_item_that_replaces_the_empty_working_directory_has_its_outputs(bench, plan):
    assert bench.start_array(REPLACE + "mkdir out; echo $i > out/a", ranges=TWO, plan=plan).finish() == 0
    assert {name: text for files in bench.manifests for name, text in files.items()} == {
        "0/out/a": "0\n",
        "1/out/a": "1\n",
    }


@cases(
    "change, settings",
    next_item=(DELETE, {"ranges": TWO}),
    next_item_with_reuse=(DELETE, {"ranges": TWO, "plan": {"reuse": True}}),
    retry=(DELETE, {"retries": 1}),
    retry_after_a_replacement=(REPLACE, {"retries": 1}),
)
def test_a_deleted_working_directory_is_there_again_for_the(bench, change, settings):
    bench.start_array(f"{COUNT} if [ $n = 1 ]; then {change} exit 1; fi; touch new && pwd -P", **settings).finish()
    assert bench.log(max(bench.outcomes)).endswith(f"attempt 2\n{bench.code}\n")
