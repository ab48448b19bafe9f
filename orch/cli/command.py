"""How a command is declared, and the `Call` that it receives.

    @command("[options] <job>", switch("short", "Omit details."), takes=(1, 1))
    def status(call: Call) -> None:
        "Show one job."      # the docstring is the help text
        with call.trying("Error: cannot get the jobs"):
            jobs = call.read(api.get_jobs())
        call.say(table(...))

A command returns its exit code (None: 0), or raises `Failure`.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, TypeVar

from orch.cli import tree
from orch.cli.display.terminal import Output, control
from orch.cli.failure import Failure, said
from orch.cli.flags import TRUE, Flag, Forwards, Parsed, Rewrite, never
from orch.model.errors import OrchError
from orch.sdk.client.environment import variable
from orch.task.pasting import shell_command

if TYPE_CHECKING:
    from orch.sdk.client.request import Request
    from orch.sdk.client.settings import Settings
    from orch.sdk.client.sync_client import Client

T = TypeVar("T")

COMMON: Final = (
    Flag("address", "URL of the HTTP API. Overrides ORCH_ADDR and NOMAD_ADDR.", "", "addr"),
    Flag("region", "Region to send the request to. Overrides NOMAD_REGION.", "", "region"),
    Flag("namespace", "Namespace to use; * lists all namespaces. Overrides NOMAD_NAMESPACE.", "", "name"),
    Flag("token", "Secret ID of an ACL token. Overrides NOMAD_TOKEN.", "", "secret"),
    Flag("ca-cert", "CA certificate (PEM) that verifies the server. Overrides NOMAD_CACERT.", "", "path"),
    Flag("ca-path", "Directory of CA certificates that verify the server. Overrides NOMAD_CAPATH.", "", "path"),
    Flag("client-cert", "Client certificate (PEM) for mutual TLS. Overrides NOMAD_CLIENT_CERT.", "", "path"),
    Flag("client-key", "Private key (PEM) of the client certificate. Overrides NOMAD_CLIENT_KEY.", "", "path"),
    Flag("tls-server-name", "Name expected in the server's certificate. Overrides NOMAD_TLS_SERVER_NAME.", "", "name"),
    Flag("tls-skip-verify", "Accept any server certificate (insecure). NOMAD_SKIP_VERIFY=true does this too."),
    Flag("insecure", "Alias of -tls-skip-verify."),
    Flag("ui", "Also open the matching page of the web UI in a browser."),
    Flag("no-color", "Print without color. NO_COLOR or NOMAD_CLI_NO_COLOR does this too."),
    Flag("force-color", "Use color even when piped. NOMAD_CLI_FORCE_COLOR=true does this too."),
)
"""The general options, which every command that contacts a server takes."""


@dataclass(frozen=True, slots=True)
class Command:
    """A command's function, usage, flags and number of arguments."""

    run: Callable[[Call], int | None]
    usage: str
    flags: tuple[Flag, ...]
    takes: tuple[int, int]
    forwards: Forwards
    rewrite: Rewrite = list
    brief_help: Callable[[str], str] | None = None
    """The text for `-h`, given the program's name, if the whole help is long."""
    failure_code: int | None = None
    """The exit code of every error, for a command that otherwise exits with a program's code."""


def command(
    usage: str = "[options]",
    *flags: Flag,
    takes: tuple[int, int] = (0, 0),
    forwards: Forwards = never,
    is_remote: bool = True,
    rewrite: Rewrite = list,
    brief_help: Callable[[str], str] | None = None,
    failure_code: int | None = None,
) -> Callable[[Callable[[Call], int | None]], Command]:
    """Declare a command.

    `takes` is the minimum and maximum number of arguments. `forwards` says where the flags end, if the command runs
    a program. `is_remote` adds the general options.
    """

    def make(function: Callable[[Call], int | None]) -> Command:
        all_flags = (*flags, *(COMMON if is_remote else ()))
        return Command(function, usage, all_flags, takes, forwards, rewrite, brief_help, failure_code)

    return make


def load(name: str) -> Command:
    """Import the command with this name."""
    module, _, function = tree.COMMANDS[name].target.partition(":")
    found: Command = getattr(import_module(f"orch.cli.commands.{module}"), function)
    return found


def switch(name: str, help: str, *, default: bool = False, needs: str = "") -> Flag:
    """A boolean flag. Giving it without the flag that it `needs` prints a warning."""
    return Flag(name, help, default, needs=needs)


def option(
    name: str, help: str, default: str | int | tuple[str, ...] = "", value: str = "value", *, needs: str = ""
) -> Flag:
    """A flag with a value; a tuple as the default makes the flag repeatable."""
    return Flag(name, help, default, value, needs)


def ignored(name: str, reason: str, default: str | bool = False) -> Flag:
    """A flag that scripts for Nomad may pass and that has no effect in orch. Giving it prints the reason."""
    return Flag(name, reason, default, is_ignored=True)


JSON: Final = switch("json", "Print the result as JSON.")
TEMPLATE: Final = option("t", "Format the result with this Go template.", value="template")
VERBOSE: Final = switch("verbose", "Print full IDs and more detail.")
DRY_RUN: Final = switch("dry-run", "Print what would change, and change nothing.")
POLICY_OVERRIDE: Final = ignored("policy-override", "orch has no Sentinel policies to override.")


@dataclass
class Call:
    """One invocation of a command: its flags and arguments, its API client and its output streams."""

    name: str
    parsed: Parsed
    program: str = "orch"
    environment: Mapping[str, str] = field(default_factory=lambda: os.environ)
    stdout: Output = field(default_factory=lambda: Output(sys.stdout))
    stderr: Output = field(default_factory=lambda: Output(sys.stderr))
    has_opened_page: bool = False
    failure_code: int | None = None
    """Starts as the command's `failure_code`."""

    @property
    def args(self) -> tuple[str, ...]:
        return self.parsed.arguments

    def on(self, name: str) -> bool:
        """Whether a boolean flag is true."""
        return bool(self.parsed.flags[name])

    def text(self, name: str) -> str:
        """The value of a flag."""
        return str(self.parsed.flags[name])

    def number(self, name: str) -> int:
        """The value of a flag that takes a number."""
        return int(self.parsed.flags[name])

    def texts(self, name: str) -> tuple[str, ...]:
        """The values of a flag that may be repeated."""
        values: tuple[str, ...] = self.parsed.flags[name]
        return values

    def has(self, name: str) -> bool:
        """Whether a flag was given at all."""
        return name in self.parsed.given

    def command_for(self, words: str, /, *arguments: object, **flags: object) -> str:
        """Another command for pasting, in the region and the namespace that this command line names."""
        scope = {name: self.text(name) for name in ("region", "namespace") if self.has(name)}
        return shell_command(f"{self.program} {words}", *arguments, **{**scope, **flags})

    def repeated_flags(self) -> dict[str, object]:
        """The given flags, for a hint that repeats them. A token is never printed."""
        return {name: value for name, value in self.parsed.flags.items() if self.has(name) and name != "token"}

    def usage_error(self, text: str) -> Failure:
        """An error in the command line, with a pointer to the command's help."""
        return Failure(f"{text}\nRun `{self.program} {self.name} -help` for details.")

    # --- the cluster ---------------------------------------------------------------------------------------------

    @cached_property
    def settings(self) -> Settings:
        """The client settings from the general options, the environment and the current context."""
        from orch.sdk.client.base import TLS, tls_of
        from orch.sdk.client.settings import Settings, resolve

        flags, usual = self.parsed.flags, tls_of(self.environment)
        tls = TLS(
            ca=flags["ca-cert"] or usual.ca,
            ca_folder=flags["ca-path"] or usual.ca_folder,
            cert=flags["client-cert"] or usual.cert,
            key=flags["client-key"] or usual.key,
            server_name=flags["tls-server-name"] or usual.server_name,
            verify=usual.verify and not (flags["tls-skip-verify"] or flags["insecure"]),
        )
        given = Settings(
            address=flags["address"],
            token=flags["token"],
            namespace=flags["namespace"],
            region=flags["region"],
            tls=tls,
        )
        return resolve(given, self.environment)

    @cached_property
    def client(self) -> Client:
        """The API client."""
        return self.settings.client()

    @cached_property
    def namespace(self) -> str:
        """The requested namespace; empty for the default namespace."""
        return self.settings.namespace

    def send(self, request: Request[T]) -> T:
        """The response to a request, as the server sent it."""
        return request.send(self.client)

    def read(self, request: Request[T]) -> T:
        """The response with every field present, and lists in display order."""
        from orch.cli.display.shapes import shown

        return shown(request, self.send(request))

    def optional(self, request: Request[T]) -> T | None:
        """As `send`, but None for any error, such as a missing permission."""
        try:
            return self.send(request)
        except OrchError:
            return None

    def variable(self, name: str) -> str:
        """The environment variable ORCH_<name>, or else NOMAD_<name>."""
        return variable(self.environment, name)

    @contextmanager
    def trying(self, what: str) -> Iterator[None]:
        """Prefix API errors with the operation that failed."""
        try:
            yield
        except Failure:
            raise
        except OrchError as error:
            raise Failure(f"{what}: {said(error)}") from error

    # --- output --------------------------------------------------------------------------------------------------

    def say(self, text: str = "") -> None:
        """Print to standard output, with control characters escaped."""
        self.stdout.write(text + "\n")
        self.stdout.flush()

    def warn(self, text: str = "") -> None:
        """Print to standard error, with control characters escaped."""
        self.stderr.write(text + "\n")

    def title(self, text: str) -> None:
        """Print the heading of a section, after an empty line."""
        self.say("\n" + self.bold(text))

    def bold(self, text: str) -> str:
        return self.colour(text, "1")

    def colour(self, text: str, code: str) -> str:
        """The text in an ANSI color or weight, if color is on. Print it with `say`, `warn` or a `Failure`."""
        return control(f"{code}m") + text + control("0m") if self.has_colours and text else text

    @cached_property
    def has_colours(self) -> bool:
        """Whether to use color: on a terminal, unless a flag or the environment says otherwise."""
        flags = self.parsed.flags
        if flags.get("force-color") or self.variable("CLI_FORCE_COLOR") in TRUE:
            return True
        is_off = flags.get("no-color") or self.variable("CLI_NO_COLOR") or self.environment.get("NO_COLOR")
        return not is_off and self.is_terminal and self.environment.get("TERM") != "dumb"

    @property
    def is_terminal(self) -> bool:
        return self.stdout.isatty()

    @property
    def product(self) -> str:
        """The product name that goes with the program name."""
        return "Nomad" if self.program == "nomad" else self.program

    def hint(self, text: str, path: str, *, end: str = "") -> None:
        """Print the address of the matching page of the web UI, and open the page if -ui is set."""

        page = f"{self.client.base_url}/ui/{path}"
        if (self.variable("CLI_SHOW_HINTS") or "true") in TRUE:
            needs_proxy = self.settings.context and self.client.tls.cert
            shown = f"`{shell_command(f'{self.program} ui', f'/ui/{path}')}`" if needs_proxy else page
            self.warn(f"\n\n==> {text}: {shown}{end}")
        if self.on("ui"):
            import webbrowser

            self.has_opened_page = True
            webbrowser.open(page)

    def prints_data(self, data: Callable[[], Any] | Any) -> bool:
        """Print data as JSON or through a template if `-json` or `-t` is set; returns whether anything was printed."""
        template = self.parsed.flags.get("t") or ""
        if not self.parsed.flags.get("json") and not template:
            return False
        if self.parsed.flags.get("json") and template:
            raise Failure("-json and -t cannot be combined")
        from orch.cli.display.render import as_json

        value = data() if callable(data) else data
        if template:
            self.stdout.write_exact(filled(template, value) + "\n")
        else:
            self.say(as_json(value))
        return True


def filled(template: str, data: Any) -> str:
    """Render a Go template with API data. Raises: Failure."""
    from orch.model.lang.gotemplate import TemplateError, execute, parse

    try:
        return execute(parse(template, {}), {}, data)
    except TemplateError as error:
        raise Failure(f"Error: cannot render the template: {error}") from error
