"""The settings that the flags of a run stand for."""

import shlex

import pytest

from orch import Device
from orch.cli.command import Call, load
from orch.cli.failure import Failure
from orch.cli.flags import parse
from orch.cli.runs.run_flags import settings_of
from tests.support.cases import cases

SHELL = {"ORCH_ADDR": "http://127.0.0.1:9", "ORCH_CONTEXT": "none"}


def settings(line):
    call = Call("run", parse(load("run").flags, shlex.split(line)), environment=SHELL)
    given = dict(settings_of(call))
    assert given.pop("cluster").client is call.client
    return given


@cases(
    ("line", "expected"),
    no_flag_leaves_the_defaults_to_the_sdk=("", {}),
    a_zero_is_passed_on=("-retries 0", {"retries": 0}),
    a_number_of_gpus=("-gpus 0.5", {"gpus": 0.5}),
    a_model_and_a_number=("-gpus A100:2", {"gpus": 2, "gpu_model": "A100"}),
    a_model_alone=("-gpus 'RTX 4090'", {"gpus": 1, "gpu_model": "RTX 4090"}),
    the_same_model_twice=("-gpus H100:8 -gpu-model H100", {"gpus": 8, "gpu_model": "H100"}),
    days=("-time-limit 2d", {"time_limit": "48h"}),
    exit_codes=("-fail-on-exit-code 3 -fail-on-exit-code 4", {"fail_on_exit_codes": [3, 4]}),
    pairs_split_once=("-meta a=b=c", {"meta": {"a": "b=c"}}),
    a_name_alone_has_no_value=("-env OWN -env A=1", {"env": {"OWN": None, "A": "1"}}),
    an_empty_value_stays_empty=("-env OWN=", {"env": {"OWN": ""}}),
    files_keep_their_order=("-env-file first -env-file second", {"env_file": ("first", "second")}),
)
def test_settings(line, expected):
    assert settings(line) == expected


def test_rdma_asks_for_the_adapters():
    assert settings("-rdma") == {"devices": [Device("rdma")]}


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("-gpus A100:2 -gpu-model H100", "different models"),
        ("-gpus many", "expected a number, or MODEL:N"),
        ("-cpus A100", "expected a number$"),
        ("-time-limit soon", "expected a duration"),
        ("-meta OWN", "expected name=value"),
        ("-requeue-on-exit-code x", "expected an exit code"),
    ],
)
def test_errors(line, error):
    with pytest.raises(Failure, match=error):
        settings(line)
