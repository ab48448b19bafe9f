"""A member's searches give their local results on a cluster under `orch up -secure`, each through a worker's loss."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import takewhile
from pathlib import Path

import psutil
import pytest

from tests.support.projects import write
from tests.support.team_cluster import team_cluster
from tests.support.wait import TIMEOUT, wait_until

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(600)]

STALLED = "stalled-call"
PROJECT = {
    "gate.py": f"""
        import os, subprocess, sys

        SETTINGS = {{"cpus": 0.1, "memory": "512MiB", "volumes": ["gate:/gate"]}}

        def stall_once(name):
            try:
                os.mkdir(f"/gate/{{name}}")
            except (FileExistsError, FileNotFoundError):  # a later call, or a local run
                return
            subprocess.run([sys.executable, "-c", "import time; time.sleep(600)", "{STALLED}"])
    """,
    "grid.py": """
        import contextlib, sys

        import orch
        from sklearn.datasets import load_digits
        from sklearn.model_selection import GridSearchCV
        from sklearn.svm import SVC

        import gate

        def accuracy(model, images, digits):
            gate.stall_once("grid")
            return model.score(images, digits)

        search = GridSearchCV(SVC(), {"C": [0.1, 1, 5], "gamma": [0.001, 0.0001]}, cv=3, scoring=accuracy)
        with contextlib.nullcontext() if sys.argv[1] == "local" else orch.joblib_backend(2, **gate.SETTINGS):
            search.fit(*load_digits(return_X_y=True))
        print(search.best_params_, search.cv_results_["mean_test_score"].tolist())
    """,
    "study.py": """
        import sys
        from concurrent.futures import ThreadPoolExecutor

        import optuna
        import orch

        import gate

        def loss(place, number, rate):
            if number == 9:
                gate.stall_once(place)
            return (rate - 0.3) ** 2

        place = sys.argv[1]
        study = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=0))
        with ThreadPoolExecutor(2) if place == "local" else orch.Executor(2, **gate.SETTINGS) as pool:
            for _ in range(6):
                trials = [study.ask() for _ in range(4)]
                futures = [pool.submit(loss, place, one.number, one.suggest_float("rate", 0, 1)) for one in trials]
                for trial, future in zip(trials, futures):
                    study.tell(trial, future.result())
        print([(trial.params, trial.value) for trial in study.trials])
    """,
    "config.yaml": "rate: 1",
    "train.py": """
        from pathlib import Path

        import hydra

        import gate

        @hydra.main(config_path=".", config_name="config")
        def main(config):
            with Path("steps.txt").open("a") as steps:
                print("first step", file=steps, flush=True)
                if config.rate == 2:
                    gate.stall_once("multirun")
                print(config.rate / 4, file=steps)

        main()
    """,
}


@pytest.fixture(scope="module")
def team():
    with team_cluster("a") as team:
        for host in ("a", "laptop"):
            team.hosts.add_all_packages(host)
        team.operator("orch team create vision -volume gate")
        write(team.project, PROJECT)
        yield team


def stalled_calls(team):
    """A task has a network and paths of its own, so its processes are found below those of the host."""
    found = set()
    for ancestor in team.running(""):
        with suppress(psutil.NoSuchProcess):
            found.update(process for process in ancestor.children(recursive=True) if STALLED in process.cmdline())
    return found


def pid_namespace(process):
    return Path(f"/proc/{process.pid}/ns/pid").readlink()


def kill_worker(call):
    """The task's first process takes the worker and the call with it."""
    inside = pid_namespace(call)
    assert inside != pid_namespace(psutil.Process()), "the task is not isolated"
    *_, first = takewhile(lambda process: pid_namespace(process) == inside, call.parents())
    first.kill()
    wait_until(lambda: not call.is_running(), "the call's end")


def through_a_lost_worker(team, command):
    """The command's stdout."""
    threads = ThreadPoolExecutor()
    output = threads.submit(team.member, command)
    threads.shutdown(wait=False)  # a failure must not wait for the stalled call
    wait_until(lambda: output.done() or stalled_calls(team), "a stalled call", interval=0.5)
    assert not output.done(), f"no call has stalled: {output.result()}"
    kill_worker(*stalled_calls(team))
    return output.result(TIMEOUT)


def test_a_grid_search_loses_a_worker_in_its_first_call(team):
    assert through_a_lost_worker(team, "python grid.py attached") == team.member("python grid.py local")
    assert {job["Owner"] for job in team.api("jobs") if job["ID"].startswith("joblib")} == {"vision/member"}


def test_a_study_loses_a_worker_in_a_later_call(team):
    assert through_a_lost_worker(team, "python study.py attached") == team.member("python study.py local")


def test_a_multirun_leaves_no_trace_of_the_lost_attempt(team):
    multirun = "python train.py --multirun rate=1,2,3 hydra.job.chdir=true"
    settings = {"cpus": 0.1, "memory": "512MiB", "max_parallel": 2, "volumes": "[gate:/gate]"}
    launcher = " ".join(f"hydra.launcher.{name}={value}" for name, value in settings.items())
    team.member(f"{multirun} hydra.sweep.dir=local")
    through_a_lost_worker(team, f"{multirun} hydra.sweep.dir=remote hydra/launcher=orch {launcher}")
    assert (team.project / "remote/1/steps.txt").read_text() == "first step\n0.5\n"
    naming_the_launcher = ["--exclude=hydra.yaml", "--exclude=multirun.yaml"]
    subprocess.run(["diff", "--recursive", *naming_the_launcher, "local", "remote"], cwd=team.project, check=True)


def test_a_detached_study_finishes_without_the_laptop(team):
    driver = team.member("orch run -detach -cpus 0.1 -memory 512MiB study.py detached")
    assert not team.running("python", "laptop")
    team.net.isolate("laptop")
    try:
        kill_worker(*wait_until(lambda: stalled_calls(team), "a stalled call", interval=0.5))
        team.operator(f"orch wait -namespace vision {driver}")
    finally:
        team.net.heal()
    assert team.member(f"orch logs -stdout {driver}") == team.member("python study.py local")
