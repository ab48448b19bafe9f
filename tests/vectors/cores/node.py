"""The recorded decisions of the node's small cores: restarts, log rotation, stream frames, cpu sets."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from orch.core.lifecycle.restart import ExitResult, RestartTracker, restarts_on_success
from orch.model.jobs.policies import RestartPolicy
from orch.model.jobs.task import Lifecycle
from orch.model.nodes.cpuset import format_cores, parse_cores
from orch.model.nodes.port_use import parse_ports
from orch.node.fs.frames import Framer
from orch.node.supervisor.rotate import RotatingFile
from tests.support.vectors import Case, cases, check_cases
from tests.vectors.errors import as_recorded

NO_DIFFERENCES: dict[str, str] = {}
ROTATES_LATER = dict.fromkeys(
    ("rotate-007", "rand-003", "rand-008", "rand-010", "rand-011", "rand-013", "rand-014"),
    "Nomad counts the earlier lines of one write again for each line, and rotates before a file is full",
)


def _report(tracker: RestartTracker, event: str, code: int) -> None:
    match event:
        case "exit":
            tracker.exited(ExitResult(exit_code=code))
        case "signal":
            tracker.exited(ExitResult(signal=code))
        case "oom":
            tracker.exited(ExitResult(exit_code=code, oom_killed=True))
        case "exit-error":
            tracker.exited(ExitResult(exit_code=code, error="lost"))
        case "start-error":
            tracker.start_failed(recoverable=False)
        case "start-error-recoverable":
            tracker.start_failed(recoverable=True)
        case "restart":
            tracker.restart_asked()
        case "restart-failure":
            tracker.check_failed()
        case "killed":
            tracker.killed()
        case _:
            assert event == "none", event


def _check_restarts(case: Case) -> str | None:
    given = case["in"]
    now = 946_684_800_000_000_000
    lifecycle = Lifecycle.model_validate(given["lifecycle"]) if "lifecycle" in given else None
    tracker = RestartTracker(
        RestartPolicy.model_validate(given["policy"]),
        restarts_on_success=restarts_on_success(given["job_type"], lifecycle),
        now=now,
    )
    for number, (step, expect) in enumerate(zip(given["steps"], case["expect"], strict=True)):
        now += step.get("after", 0)
        if "policy" in step:
            tracker.change_policy(RestartPolicy.model_validate(step["policy"]))
        for event in step["event"].split("+"):
            _report(tracker, event, step.get("code", 0))
        low, high = tracker_bounds = expect.get("delay_min", expect.get("delay")), expect.get("delay_max")
        decision = tracker.decide(now=now, fraction=0.5)
        have = (decision.verdict, decision.reason, tracker.count)
        want = (expect["state"], expect["reason"], expect["count"])
        if have != want:
            return f"step {number}: {have}, want {want}"
        if not low <= decision.delay <= (high if high is not None else low):
            return f"step {number}: delay {decision.delay}, want {tracker_bounds}"
    return None


def test_restarts_agree_with_the_recorded_tracker() -> None:
    check_cases(cases("cores", "restarts*.json"), _check_restarts, NO_DIFFERENCES)


def _text(content: Any) -> str:
    if isinstance(content, dict):
        return "".join(character * times for character, times in content["runs"])
    assert isinstance(content, str)
    return content


def _check_rotation(case: Case, directory: Path) -> str | None:
    given = case["in"]
    directory.mkdir()
    for name, size in given["existing"].items():
        if size < 0:
            (directory / name).mkdir()
        else:
            (directory / name).write_text("x" * size)
    log = RotatingFile(str(directory), given["base"], max_files=given["max_files"], max_bytes=given["max_size"])
    for data in given["writes"]:
        log.write(_text(data).encode())
    log.close()
    have = {path.name: None if path.is_dir() else path.read_text() for path in directory.iterdir()}
    want = {file["name"]: None if file.get("dir") else _text(file["content"]) for file in case["expect"]["files"]}
    return None if have == want else f"files {have}, want {want}"


def test_log_rotation_agrees_with_the_recorded_files(tmp_path: Path) -> None:
    recorded = cases("cores", "logmon*.json")
    check_cases(recorded, lambda case: _check_rotation(case, tmp_path / case["id"]), ROTATES_LATER)


def _check_frames(case: Case) -> str | None:
    given = case["in"]
    now = 0
    framer = Framer(now=now, frame_size=given["frame_size"], window=given["batch_window"], heartbeat=given["heartbeat"])
    for number, (op, expect) in enumerate(zip(given["ops"], case["expect"], strict=True)):
        match op["op"]:
            case "send":
                frames = framer.send(op["File"], op["Offset"], op["data"].encode(), op["FileEvent"])
            case "wait":
                now += op["for"]
                frames = framer.tick(now)
            case _:
                frames = framer.close()
        have = [json.loads(frame.encoded()) for frame in frames]
        want = [frame["json"] for frame in expect["frames"]]
        if have != want:
            return f"step {number}: {have}, want {want}"
    return None


def test_stream_frames_agree_with_the_recorded_ones() -> None:
    check_cases(cases("cores", "streamframe*.json"), _check_frames, NO_DIFFERENCES)


def _check_cpuset(case: Case) -> str | None:
    given, expect = case["in"], case["expect"]
    if "ports" in expect:
        return _check_ports(case["id"], given["text"], expect)
    if "a" in given:
        a, b = parse_cores(given["a"]), parse_cores(given["b"])
        have: dict[str, Any] = {
            "a_empty": not a,
            "a_superset_of_b": a >= b,
            "b_superset_of_a": b >= a,
            "difference": format_cores(a - b),
            "intersect": format_cores(a & b),
            "remove": format_cores(a - b),
            "union": format_cores(a | b),
        }
    else:
        cores = parse_cores(given["text"])
        have = {"ids": sorted(cores), "size": len(cores), "text": format_cores(cores)}
    return None if have == expect else f"{have}, want {expect}"


def _check_ports(case_id: str, text: str, expect: dict[str, Any]) -> str | None:
    try:
        ports, error = list(parse_ports(text)), None
    except ValueError as problem:
        ports, error = [], str(problem)
    if len(ports) > 6:
        ports = ports[:3] + ports[-3:]
    have = {"error": as_recorded(case_id, expect["error"], error), "ports": ports or None}
    return None if have == expect else f"{have}, want {expect}"


def test_cpu_sets_and_port_ranges_agree_with_the_recorded_ones() -> None:
    check_cases(cases("cores", "cpuset*.json"), _check_cpuset, NO_DIFFERENCES)
