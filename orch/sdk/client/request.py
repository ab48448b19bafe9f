"""A request whose response has a known type. `orch.sdk.client.api` makes requests, and any client sends them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Protocol, TypedDict, cast

from orch.model.encoding.path_segments import encoded, segment

if TYPE_CHECKING:
    from orch.sdk.client.base import Meta, Reply


class Options(TypedDict, total=False):
    """The query parameters that many routes share. None omits a parameter, also the client's namespace or region."""

    namespace: str | None
    region: str | None
    history: bool
    stale: bool | str | None
    prefix: str | None
    filter: str | None
    per_page: int | None
    next_token: str | None
    reverse: bool


class Sender(Protocol):
    """A blocking client."""

    def request(self, method: str, path: str, body: object, params: Mapping[str, object]) -> Reply: ...


def at(*parts: str) -> str:
    """Build an API path. Each part is URL-quoted, so it may contain anything, such as the slashes of a job ID."""
    encode = encoded if parts[0] == "var" else segment  # a digest would be the valid path of another variable
    return "/v1/" + "/".join(map(encode, parts))


class Request[T]:
    """An API request whose response has a known type.

    `kind` names the type in `objects` of the response or of its items, so that the type is imported only on use.
    """

    def __init__(
        self, method: str, path: str, params: Mapping[str, object], kind: str = "", body: object = None
    ) -> None:
        self.method = method
        self.path = path
        self.params = params
        self.kind = kind
        self.body = body

    def send(self, client: Sender) -> T:
        """The response as the server sent it: allocations and evaluations lack some empty fields. Raises: OrchError."""
        return self.exchange(client)[0]

    def exchange(self, client: Sender, *, index: int = 0, wait: str = "") -> tuple[T, Meta]:
        """As `send`, with the response's metadata. With `index` this is a blocking query that lasts at most `wait`."""
        blocking = {"index": index, "wait": wait} if index else {}
        return client.request(self.method, self.path, self.body, {**self.params, **blocking})

    def watch(self, client: Sender, wait: str) -> Iterator[T]:
        """The response now, at each change, and whenever `wait` has passed without a change."""
        index = 0
        while True:
            data, meta = self.exchange(client, index=index, wait=wait)
            yield data
            index = meta.index

    def complete(self, data: object) -> T:
        """A response with every field of its type; see `shaped`."""
        from orch.model import responses
        from orch.model.responses.shape import shaped

        if not self.kind:
            return cast(T, data)
        kind = getattr(responses, self.kind)
        return cast(T, [shaped(kind, item) for item in data] if isinstance(data, list) else shaped(kind, data))
