"""Jobs written in Python."""

from __future__ import annotations

from collections.abc import Callable

import pytest

import orch
from orch.model.errors import JobFileError
from orch.model.spec.load import load
from orch.model.spec.python.builders import (
    Artifact,
    Device,
    Group,
    Job,
    Port,
    Task,
    docker,
    exec,
)
from tests.model.spec.samples import WEB

FILE = """
job "web" {
  type        = "service"
  priority    = 70
  datacenters = ["*"]
  constraint {
    attribute = "${attr.kernel.name}"
    value     = "linux"
  }
  group "front" {
    count = 3
    network {
      port "http" { to = 80 }
      port "admin" { static = 9000 }
    }
    service {
      name     = "web"
      provider = "nomad"
      port     = "http"
      check {
        type     = "http"
        path     = "/health"
        interval = "10s"
        timeout  = "2s"
      }
    }
    task "server" {
      driver       = "docker"
      kill_timeout = "90s"
      config {
        image = "nginx:1.27"
        ports = ["http"]
      }
      env { MODE = "fast" }
      resources {
        cpu    = 500
        memory = 256
      }
      restart {
        attempts = 3
        delay    = "5s"
      }
      template {
        data        = "a={{ 1 }}"
        destination = "local/env"
        env         = true
      }
    }
  }
}
"""


def test_python_and_file_give_the_same_job() -> None:
    assert WEB.checked() == load(FILE) == load(WEB.to_hcl())


def test_a_periodic_gpu_training_job() -> None:
    train = Job(
        "train",
        Group(
            "gpus",
            Task(
                "step",
                exec("/bin/python", "train.py"),
                cores=8,
                memory=64_000,
                devices=[Device(count=4)],
                artifact=Artifact("https://example.org/data.tar.gz", checksum="sha256:" + "0" * 64),
            ),
        ),
        type="batch",
        cron="0 3 * * *",
        time_zone="Europe/Berlin",
    ).checked()
    resources = train.task_groups[0].tasks[0].resources
    assert resources is not None
    assert (resources.cores, resources.devices[0].name, resources.devices[0].count) == (8, "nvidia/gpu", 4)
    assert train.periodic is not None
    assert (train.periodic.specs, train.periodic.time_zone) == (("0 3 * * *",), "Europe/Berlin")


def test_an_unknown_setting_is_rejected_at_once() -> None:
    with pytest.raises(TypeError, match=r'a task has no setting "kil_timeout"\. Did you mean "kill_timeout"'):
        Task("t", exec("/bin/true"), kil_timeout="5s")
    with pytest.raises(TypeError, match=r'Did you mean "memory"\?'):
        Task("t", exec("/bin/true"), memry=100)


def test_a_dict_names_a_block_that_has_a_label_in_a_job_file() -> None:
    task = Task(
        "t",
        exec("/bin/true"),
        secret={"name": "db", "provider": "nomad", "path": "db"},
        action=[{"name": "flush", "command": "/bin/sync"}],
        resources={"device": {"name": "nvidia/gpu"}},
    )
    spread = {"attribute": "${node.datacenter}", "target": [{"value": "dc1", "percent": 70}]}
    group = Group("g", task, spread=spread, network={"port": [{"label": "http"}]})
    (checked,) = Job("j", group).checked().task_groups
    assert (checked.spreads[0].spread_target[0].value, checked.networks[0].dynamic_ports[0].label) == ("dc1", "http")
    (one,) = checked.tasks
    assert (one.secrets[0].name, one.actions[0].name, one.resources.devices[0].name) == ("db", "flush", "nvidia/gpu")


def test_a_label_in_a_dict_must_be_text() -> None:
    with pytest.raises(TypeError, match="name of a secret: "):
        Task("t", exec("/bin/true"), secret={"name": ["db"]})


def test_an_invalid_job_is_rejected_with_all_reasons() -> None:
    with pytest.raises(JobFileError) as caught:
        Job("x", Group("g", Task("a b", exec("/bin/true"), kill_signal="NO"), count=-1), priority=5000).checked()
    assert "x: Priority: priority must be from 1 to 100" in str(caught.value)
    assert len(caught.value.problems) >= 2


def test_a_bare_task_gets_its_own_group() -> None:
    assert Job("a", Task("b", docker("c"))).to_json() == Job("a", Group("b", Task("b", docker("c")))).to_json()


def test_environment_variables_may_be_numbers() -> None:
    task = Task("a", docker("b"), env={"PORT": 80, "FAST": True, "NAME": "c"})
    assert task["Env"] == {"PORT": "80", "FAST": "true", "NAME": "c"}


WRONG: dict[str, tuple[Callable[[], object], str]] = {
    "a text as a driver": (
        lambda: Task("a", "docker"),  # type: ignore[arg-type]  # the wrong type is intended, here and below
        "a task needs a driver, such as orch.docker(\"redis:7\"), not 'docker'",
    ),
    "a text as a group": (lambda: Job("a", "b"), "here a group is expected, not 'b'"),  # type: ignore[arg-type]
    "a port as a task": (lambda: Group("a", Port("b")), "here a task is expected, not a port"),  # type: ignore[arg-type]
    "a number as a time": (
        lambda: Task("a", docker("b"), kill_timeout=5),
        'kill_timeout is a time with its unit, such as "5s" or timedelta(seconds=5)',
    ),
    "a text as a number": (
        lambda: Group("a", count="3"),  # type: ignore[arg-type]
        'count of a group: a whole number is expected, not the string "3"',
    ),
    "a text as a list": (
        lambda: Job("a", datacenters="dc1"),
        "datacenters of a job: a list is expected, not the string",
    ),
}


@pytest.mark.parametrize(("make", "message"), WRONG.values(), ids=list(WRONG))
def test_values_of_the_wrong_type_are_rejected_where_they_are_given(make: Callable[[], object], message: str) -> None:
    with pytest.raises(TypeError) as error:
        make()
    assert str(error.value).startswith(message)


def test_tasks_take_cpus_gpus_and_sizes():
    def built(**settings):
        return orch.Job("j", orch.Task("t", orch.exec("x"), **settings)).checked().task_groups[0].tasks[0]

    task = built(cpus=2, gpus=0.5, memory="4GiB")
    assert (task.resources.cores, task.orch.gpus, task.resources.memory_mb) == (2, 0.5, 4096)
    assert built(cpus=0.25).resources.cpu == 500
    for wrong, message in (
        ({"memory": "lots"}, "not a size"),
        ({"cpus": -1}, "positive"),
        ({"cpus": 1, "cpu": 1}, "one of"),
    ):
        with pytest.raises(TypeError, match=message):
            built(**wrong)


def test_a_null_header_of_a_check_has_no_values() -> None:
    service = orch.Service("web", port="http", checks=[orch.HTTPCheck(header={"Accept": None})])
    group = orch.Group("g", orch.Task("t", orch.exec("true")), ports=[orch.Port("http")], services=[service])
    assert orch.Job("web", group).checked().task_groups[0].services[0].checks[0].header == {"Accept": ()}
