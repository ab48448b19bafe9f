"""`config validate` and `config show`. They use the loader that `up`, `dev` and `agent` use."""

from __future__ import annotations

from orch.actors.hosts.dedicated import host_problems
from orch.cli.command import JSON, Call, command, option
from orch.cli.display.render import table
from orch.cli.failure import Failure
from orch.cluster.agent.settings import parse_address
from orch.config.files import load
from orch.config.files.layers import redacted, to_settings
from orch.config.settings.node_options import check_options
from orch.node.host.host_checks import missing_programs
from orch.server.options import check_server_options, is_tls_on


@command("<config_path> [<config_path...>]", takes=(1, 1000), is_remote=False)
def validate(call: Call) -> None:
    """Check configuration files and directories, merged in the order given.

    Unknown keys and invalid values are errors. Keys of Nomad's agent that have no effect in orch are warnings.

    Example:
      $ orch config validate /etc/orch
    """
    config = load(call.args)
    settings = to_settings(config.values)
    check_options(settings.node_options)
    if problems := [*missing_programs(settings.node_options), *host_problems(config.values)]:
        raise Failure("\n".join(problems))
    check_server_options(settings.server_options)
    for address in config.host.join:
        parse_address(address, config.host.serf_port)
    for warning in config.warnings:
        call.warn(f"WARNING: {warning}")
    if config.host.is_server and not is_tls_on(settings.server_options):
        call.warn("WARNING: TLS is not configured: the API is served as plain HTTP")
    call.say("The configuration is valid.")


@command(
    "[options]",
    option("host", "Apply this host's files and Ray labels.", value="name or address"),
    option("config", "Show these files or directories instead of a cluster. Repeatable.", (), "path"),
    option("address", "Address of the Ray head. Overrides RAY_ADDRESS.", "auto", "address"),
    option("data-dir", "Data directory on each host. By default the directory used last.", value="path"),
    JSON,
    is_remote=False,
)
def show(call: Call) -> None:
    """Print the effective settings and the source of each. Secrets are redacted.

    Options that are not listed have their defaults. `orch up -unset NAME` takes the names shown here.

    Example:
      $ orch config show
      $ orch config show -host gpu-1
      $ orch config show -config /etc/orch
    """
    from orch.cluster import connect
    from orch.cluster.effective import effective, with_defaults

    if call.texts("config"):
        if others := [name for name in ("host", "address", "data-dir") if call.has(name)]:
            raise Failure(f"-config shows local files without a cluster, so -{others[0]} does not apply")
        config = load(call.texts("config"))
        for warning in config.warnings:
            call.warn(f"WARNING: {warning}")
        layer = with_defaults(config.values)
    else:
        connect(call.text("address"))
        layer = effective(call.text("host"), call.text("data-dir"), call.warn)
    rows = [(key, redacted(key, one.value), one.source) for key, one in sorted(layer.items())]
    if not call.prints_data({key: {"Value": value, "Source": source} for key, value, source in rows}):
        call.say(table([("Setting", "Value", "Source"), *rows]))
