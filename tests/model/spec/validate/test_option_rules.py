"""Which values and combinations of a job's `orch` block are accepted, one row for each rule."""

from orch.model.spec.intake.prepare import prepare
from orch.model.spec.intake.settings import ANY_CLUSTER
from orch.model.values import HOUR, SECOND
from tests.support import run_blocks
from tests.support.cases import cases
from tests.support.serving import endpoint_job

REGIONS = {"Regions": [{"Name": "eu"}, {"Name": "us"}]}
CHAT = endpoint_job("chat")


def assert_error(document, message):
    error = prepare(document, ANY_CLUSTER).error
    assert message in error if message else not error, error


def chat(mode="host", *, static=(), dynamic=(), **fields):
    network = {"Mode": mode, "ReservedPorts": list(static), "DynamicPorts": list(dynamic)}
    return endpoint_job("chat", group={"Networks": [network]}, **fields)


OPENS = "would open the endpoint's port"


@cases(
    "document, message",
    batch_job=({**CHAT, "Type": "batch"}, "endpoint needs a service job"),
    multiregion=({**CHAT, "Multiregion": REGIONS}, "runs in one region"),
    overflow_regions=({**CHAT, "Orch": {**CHAT["Orch"], "Regions": ["eu"]}}, "runs in one region"),
    two_groups=({**CHAT, "TaskGroups": [*CHAT["TaskGroups"], {**CHAT["TaskGroups"][0], "Name": "b"}]}, "one group"),
    no_group=({**CHAT, "TaskGroups": []}, "one group"),
    least_values=(chat(MinReplicas=0, MaxReplicas=1, Concurrency=1, MaxQueue=1, StartTimeout=2 * SECOND), ""),
    negative_min_replicas=(chat(MinReplicas=-1), "min_replicas must be at least 0"),
    no_replicas=(chat(MinReplicas=0, MaxReplicas=0), "max_replicas must be at least 1"),
    no_concurrency=(chat(Concurrency=0), "concurrency must be at least 1"),
    no_queue=(chat(MaxQueue=0), "max_queue must be at least 1"),
    short_idle_timeout=(chat(IdleTimeout=2 * SECOND - 1), "idle_timeout must be at least 2s"),
    short_start_timeout=(chat(StartTimeout=SECOND), "start_timeout must be at least 2s"),
    highest_port=(chat("bridge", Port=65535), ""),
    port_too_high=(chat("bridge", Port=65536), "port must be from 1 to 65535"),
    no_check=(chat(Check=""), ""),
    origins=(chat(AllowedOrigins=["*", "https://app.example.com", "http://localhost:8080"]), ""),
    origin_with_a_path=(chat(AllowedOrigins=["https://app.example.com/"]), "allowed_origins"),
    origin_with_the_default_port=(chat(AllowedOrigins=["*", "https://app.example.com:443"]), "allowed_origins"),
    origin_with_the_default_port_of_http=(chat(AllowedOrigins=["http://app.example.com:80"]), "allowed_origins"),
    negative_port=(chat("bridge", Port=-1), "port must be from 1 to 65535"),
    longest_name=({**CHAT, "ID": "a" * 128}, ""),
    name_too_long=({**CHAT, "ID": "a" * 129}, "a part of its URL"),
    name_with_a_leading_dot=({**CHAT, "ID": ".a"}, "a part of its URL"),
    default_port_on_the_host=(chat(static=[{"Label": "web", "Value": 8000}]), ""),
    origin_in_upper_case=(chat(AllowedOrigins=["https://App.example.com"]), "allowed_origins"),
    size_without_a_number=(chat(MaxRequestSize="large"), "max_request_size"),
    other_network_mode=(chat("none"), 'needs the network mode "bridge" or "host"'),
    program_port_on_a_bridge=(chat("bridge", dynamic=[{"Label": "endpoint"}]), OPENS),
    mapping_to_the_default_port=(chat("bridge", dynamic=[{"Label": "web", "To": 8000}]), OPENS),
    static_port_of_the_program=(chat("bridge", Port=81, static=[{"Label": "web", "Value": 81}]), OPENS),
    static_port_that_maps_elsewhere=(chat("bridge", Port=81, static=[{"Label": "web", "Value": 81, "To": 82}]), ""),
    other_program_port_on_the_host=(chat(Port=81, static=[{"Label": "endpoint", "Value": 82}]), "differs from"),
    same_program_port_on_the_host=(chat(Port=81, static=[{"Label": "endpoint", "Value": 81}]), ""),
)
def test_endpoint_with(document, message):
    assert_error(document, message)


def batch(options=None, *, data=None, task=None, group=None, more_tasks=(), **fields):
    plain = {"Name": "main", "Driver": "raw_exec", "Config": {"command": "true"}}
    tasks = [{**plain, "Orch": data, **(task or {})}, *({**plain, "Name": "other", **one} for one in more_tasks)]
    groups = [{"Name": "g", "Tasks": tasks, **(group or {})}]
    return {"ID": "j", "Type": "batch", "Orch": options, "TaskGroups": groups, **fields}


PUBLISH, STALL = {"Publish": ["a:local/out"]}, {"StallTimeout": SECOND}
ARRAY, MAP = run_blocks.array(3), run_blocks.function(3)
OWN_FILES = {"Gang": True, "RestoreOwnFiles": True}
NO_LOGS = {"LogConfig": {"Disabled": True}}


@cases(
    "document, message",
    shortest_stall_timeout=(batch(STALL, task={"LogConfig": {"Disabled": False}}), ""),
    stall_timeout_too_short=(batch({"StallTimeout": SECOND - 1}), "must be at least 1s"),
    stall_timeout_of_a_service=(batch(STALL, Type="service"), "stall_timeout needs a batch job"),
    stall_timeout_of_a_map=(batch(STALL | MAP), "cannot watch the items"),
    stall_timeout_without_logs=(batch(STALL, task=NO_LOGS), 'needs the logs of task "main"'),
    stall_timeout_without_a_sidecars_logs=(
        batch(STALL, more_tasks=[{**NO_LOGS, "Lifecycle": {"Hook": "prestart", "Sidecar": True}}]),
        "",
    ),
    no_logs_without_a_stall_timeout=(batch({"Gang": True}, task=NO_LOGS), ""),
    requeue_with_a_time_limit=(batch({"RequeueAtTimeLimit": True}, group={"MaxRunDuration": HOUR}), ""),
    requeue_without_a_time_limit=(batch({"RequeueAtTimeLimit": True}), "needs a time limit"),
    requeue_of_a_service=(batch({"RequeueAtTimeLimit": True}, Type="service"), "requeue_at_time_limit needs a batch"),
    service_that_yields=(batch({"YieldToEndpoints": True}, Type="service"), "yield_to_endpoints needs a batch job"),
    own_files_of_a_gang=(batch(OWN_FILES, data={"Checkpoint": "local/c"}, more_tasks=[{}]), ""),
    own_files_without_a_checkpoint=(batch(OWN_FILES), "needs a gang with a checkpoint"),
    own_files_without_a_gang=(batch({"RestoreOwnFiles": True}, data={"Checkpoint": "local/c"}), "needs a gang with"),
    inputs_in_several_regions=(batch(data={"Inputs": ["a:local/a"]}, Multiregion=REGIONS), "stored in one region"),
    publish_with_overflow=(batch({"Regions": ["eu"]}, data=PUBLISH), "stored in one region"),
    publish_of_a_service=(batch(data=PUBLISH, Type="service"), "publish needs a batch job"),
    inputs_of_a_service=(batch(data={"Inputs": ["a:local/a"]}, Type="service"), ""),
    publish_of_a_map=(batch(data=PUBLISH, Orch=MAP), "use an array"),
    publish_of_an_array_outside_its_items=(batch(data=PUBLISH, Orch=ARRAY), "is not a path below"),
    publish_of_a_sidecar=(
        batch(data=PUBLISH, task={"Lifecycle": {"Hook": "prestart", "Sidecar": True}}, more_tasks=[{}]),
        "exits by itself",
    ),
    publish_of_a_last_task=(batch(data=PUBLISH, task={"Lifecycle": {"Hook": "poststop"}}, more_tasks=[{}]), ""),
    same_name_in_two_tasks=(batch(data=PUBLISH, more_tasks=[{"Orch": PUBLISH}]), 'publishes "a" twice'),
    input_in_a_published_path=(batch(data={**PUBLISH, "Inputs": ["b:local/out/b"]}), "overlaps"),
    input_without_a_path=(batch(data={"Inputs": ["a"]}), "inputs:"),
    path_with_a_null_byte=(batch(data={"Inputs": ["a:local/a\0"]}), "is not a path below"),
)
def test_job_with(document, message):
    assert_error(document, message)
