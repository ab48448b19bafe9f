"""Pagination: the flags, and the hint for the next page."""

from __future__ import annotations

from typing import Final

from orch.cli.command import Call, option
from orch.cli.display.shapes import shown
from orch.sdk.client.request import Options, Request
from orch.task.pasting import shell_command, shell_word

FILTER: Final = option("filter", "List only the objects that match this filter expression.", value="expression")
PAGES: Final = (
    option("per-page", "Maximum number of results per page.", 0, "n"),
    option("page-token", "Start at this page; the previous page prints the token.", value="token"),
)


def no_nodes(call: Call) -> str:
    """What to print for an empty list of nodes."""
    return "There are no nodes" + (" that match the filter" if call.text("filter") else "")


def asked_page(call: Call) -> Options:
    """The filter and pagination flags as query parameters."""
    return {
        "filter": call.text("filter") or None,
        "per_page": call.number("per-page") or None,
        "next_token": call.text("page-token") or None,
    }


def read_page[T](call: Call, request: Request[T]) -> tuple[T, str]:
    """As `Call.read` for a request with `asked_page`; also returns the next page's token."""
    data, meta = request.exchange(call.client)
    return shown(request, data), meta.next_token


def print_next_token(call: Call, token: str) -> None:
    """Print the command for the next page, if there is a next page."""
    if token:
        flags = {name: value for name, value in call.repeated_flags().items() if name != "page-token"}
        command = shell_command(f"{call.program} {call.name} -page-token={shell_word(token)}", *call.args, **flags)
        call.say(f"\nThere are more results. For the next page:\n\n{command}")
