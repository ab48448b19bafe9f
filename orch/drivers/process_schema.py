"""The `config` keys of the raw_exec, exec, java, python, qemu and mock drivers."""

from typing import Annotated, Final, Required, TypedDict

from orch.drivers.schema import HARMLESS, Field, Harmless, fields_of

_ENABLE: Final = Field(gate="driver.raw_exec.enable")


class RawExecConfig(TypedDict, total=False):
    command: Required[Annotated[str, _ENABLE]]
    args: Annotated[list[str], _ENABLE]
    work_dir: Annotated[str, _ENABLE]
    cgroup_v1_override: Annotated[dict[str, str], _ENABLE]
    cgroup_v2_override: Annotated[str, _ENABLE]
    oom_score_adj: Annotated[int, _ENABLE]
    denied_envvars: Harmless[list[str]]


class IsolationConfig(TypedDict, total=False):
    """What exec and java share."""

    args: Harmless[list[str]]
    pid_mode: Annotated[str, Field(choices=("private", "host"), gate="{driver}.allowed_modes.pid")]
    ipc_mode: Annotated[str, Field(choices=("private", "host"), gate="{driver}.allowed_modes.ipc")]
    cap_add: Annotated[list[str], Field(gate="{driver}.allow_caps")]
    cap_drop: Harmless[list[str]]
    work_dir: Harmless[str]


JavaProgram = TypedDict(
    "JavaProgram",
    {
        "jar_path": Harmless[str],
        "class": Harmless[str],
        "class_path": Harmless[str],
        "jvm_options": Harmless[list[str]],
    },
    total=False,
)


class JavaConfig(JavaProgram, IsolationConfig):
    """`class` is a keyword, so `JavaProgram` cannot be a class statement."""


class PythonConfig(TypedDict, total=False):
    args: Harmless[list[str]]
    pip: Harmless[list[str]]
    requirements: Harmless[str]
    project: Harmless[str]
    ray: Harmless[bool]


class QemuConfig(TypedDict, total=False):
    image_path: Required[Annotated[str, Field(gate="qemu.image_paths")]]
    emulator: Annotated[str, Field(gate="qemu.emulators_allowlist")]
    machine_type: Harmless[str]
    drive_interface: Annotated[
        Harmless[str], Field(choices=("ide", "scsi", "sd", "mtd", "floppy", "pflash", "virtio", "none"))
    ]
    accelerator: Harmless[str]
    graceful_shutdown: Harmless[bool]
    guest_agent: Harmless[bool]
    args: Annotated[list[str], Field(gate="qemu.args_allowlist")]
    port_map: Harmless[dict[str, str]]


class MockConfig(TypedDict, total=False):
    run_for: Harmless[str]
    exit_code: Harmless[float]
    exit_signal: Harmless[float]
    exit_err_msg: Harmless[str]
    start_error: Harmless[str]
    start_error_recoverable: Harmless[bool]
    start_block_for: Harmless[str]
    kill_after: Harmless[str]
    signal_error: Harmless[str]
    stdout_string: Harmless[str]
    stdout_repeat: Harmless[float]
    stdout_repeat_duration: Annotated[Harmless[str], Field(unsupported="all repetitions are written at the start")]


RAW_EXEC: Final = fields_of(RawExecConfig)
EXEC: Final = {"command": Field("string", required=True, gate=HARMLESS)} | fields_of(IsolationConfig)
JAVA: Final = fields_of(JavaConfig)
PYTHON: Final = fields_of(PythonConfig)
QEMU: Final = fields_of(QemuConfig)
MOCK: Final = fields_of(MockConfig)
