"""The `run` block, which makes a job a run: the fields that all runs share, and one inner block for the run's kind.

The SDK writes the block. `model/runs/kinds.py` says what each kind does differently.
"""

from typing import Final, TypeAlias

from orch.model.document import Items
from orch.model.jobs.fields import Duration, JobBlock, about


class RunBlock(JobBlock):
    """A block that says something by its presence."""

    OMITS_EMPTY = True
    KEEPS_EMPTY = True


class ScriptRun(RunBlock):
    """A script or a command, which runs once on each node."""

    NAME = "OrchScriptRun"

    keep_on_failure: Duration = about("How long the run's allocations are held after its last attempt has failed.")


class ShellRun(RunBlock):
    """A run of `bash`, or a run that only waits for the shells that enter it."""

    NAME = "OrchShellRun"

    detached: bool = about("The run's program only waits, so the run shows as held.")


class RunWithCalls(RunBlock):
    """A run whose workers claim calls from the leader."""

    round: int = about("How often the failed calls were retried.")


class FunctionRun(RunWithCalls):
    """One call of a function, or a map of several calls."""

    NAME = "OrchFunctionRun"

    calls: int = about("Number of calls.", is_always_shown=True)


class ArrayRun(RunWithCalls):
    """A script or a command, which runs once for each item."""

    NAME = "OrchArrayRun"

    items: int = about("Number of items.", is_required=True, is_always_shown=True)
    outputs: Items[str] = about("Paths in the working directory that the items may write as outputs.")
    item_directories: bool = about("Downloads and publishes the outputs of each item in a directory of its own.")


class KeptWorkerRun(RunWithCalls):
    """A function's worker, which starts without calls and waits for those that the caller adds."""

    NAME = "OrchKeptWorkerRun"

    keep_warm: Duration = about("How long the worker waits for a further call.", is_required=True, is_always_shown=True)


class EndpointRun(RunBlock):
    """A service, each of whose versions runs the upload of one release."""

    NAME = "OrchEndpointRun"

    release: str = about("ID of the release.", is_required=True, is_always_shown=True)


Kind: TypeAlias = ScriptRun | ShellRun | FunctionRun | ArrayRun | KeptWorkerRun | EndpointRun


class Run(RunBlock):
    """What a job runs from its upload. The block has exactly one inner block, which names the run's kind."""

    NAME = "OrchRun"

    script: ScriptRun | None = about("A script or a command.")
    shell: ShellRun | None = about("An interactive shell.")
    function: FunctionRun | None = about("A call of a function, or a map.")
    array: ArrayRun | None = about("A script or a command for each item.")
    kept_worker: KeptWorkerRun | None = about("A function with `keep_warm`.")
    endpoint: EndpointRun | None = about("A release of an endpoint.")
    commit: str = about("Git commit of the upload, with `-dirty` if tracked files differ from that commit.")
    directory: str = about("Subdirectory of the upload in which the program starts.")
    scratch: Items[str] = about("Paths in the task directory whose files are not stored, such as `local/code/tmp`.")
    release: str = about("In a periodic job and its launches: ID of the upload and of the secrets.")
    owns_secrets: bool = about("The variable with the secrets belongs to this run or release, and is deleted with it.")
    whole_output: bool = about("The node keeps as much of the logs as its disk can spare.")
    fetches_upload: bool = about("The task fetches its upload itself, so the node writes none.")

    @property
    def kind(self) -> Kind | None:
        """None only in a block that intake rejects."""
        return self.script or self.shell or self.function or self.array or self.kept_worker or self.endpoint

    @property
    def given_kinds(self) -> list[str]:
        """The names of the inner blocks that are present."""
        return [name for name in KINDS if getattr(self, name) is not None]


KINDS: Final = ("script", "shell", "function", "array", "kept_worker", "endpoint")
"""The fields of `Run` that name a kind."""
