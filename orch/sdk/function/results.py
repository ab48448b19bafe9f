"""The blobs and the call log of a Python run, as its caller reads them."""

from __future__ import annotations

import functools
import logging
import math
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from orch.formats.run_data import result_blobs
from orch.model.errors import DataLost, NotFound, OrchError
from orch.model.runs.calls import Outcome, OutcomePage
from orch.sdk.array.item_results import Contents, Item
from orch.sdk.client.sync_client import Client
from orch.sdk.function.remote_errors import RemoteError as RemoteError
from orch.sdk.function.remote_errors import joined
from orch.sdk.launch.retries import RETRY_SECONDS, patiently
from orch.task.calls import heads
from orch.task.calls.pickling import loads

log: Final = logging.getLogger("orch.sdk")


def raised_by(outcome: Outcome) -> BaseException | None:
    """None if the call has raised nothing, or if its exception cannot be unpickled here."""
    if not outcome.raised:
        return None
    try:
        error = loads(outcome.raised)
    except Exception:  # any class may raise anything while it is unpickled
        return None
    return error if isinstance(error, BaseException) else None


def _wait(seconds: float) -> dict[str, str]:
    """Rounded up, so that no further request is needed for the rest of the time."""
    return {"wait": f"{math.ceil(seconds * 1000)}ms"} if seconds > 0 else {}


@dataclass
class OutcomeReader:
    """Follows the outcomes of one run. Its methods raise SystemFailure, and can then be called again."""

    client: Client
    namespace: str
    job_id: str
    deadline: float
    """Of the caller's wait, by `time.monotonic`."""
    page: OutcomePage = OutcomePage()  # noqa: RUF009
    _shared_blob: dict[str, bytes] = field(default_factory=dict, repr=False)
    """The last blob with the values of several calls, whose outcomes arrive together."""

    def _get(self, path: str, **params: Any) -> Any:
        try:
            return self.client.get(path, namespace=self.namespace, job=self.job_id, **params).data
        except NotFound as error:
            raise NotFound(
                f"{error}: job {self.job_id!r} was purged, or its results were past their date, so submit it again. "
                "`orch job keep` keeps the results of a job"
            ) from error

    def counts(self) -> OutcomePage:
        """A page without outcomes, also of a garbage-collected run."""
        return msgspec.convert(self._get("/v1/calls", counts_only=True, collected=True), OutcomePage)

    def read(self, seconds: float) -> tuple[Outcome, ...]:
        """The next outcomes, waiting for some; an outcome may come again."""
        page = self.take(self._get("/v1/calls", **self.next_page(seconds)))
        return page.outcomes if page.is_logged else self.own_blobs()

    def next_page(self, seconds: float) -> dict[str, str]:
        """The parameters of a request for the next outcomes, whose page goes to `take`."""
        return {"cursor": self.page.cursor, **_wait(seconds)}

    def take(self, data: object) -> OutcomePage:
        """Continue after this page."""
        page = msgspec.convert(data, OutcomePage)
        if page.trouble and page.trouble != self.page.trouble:
            log.warning("job %r cannot store its results: %s", self.job_id, page.trouble)
        self.page = page
        return page

    def read_page(self, seconds: float) -> OutcomePage:
        """As `read`, with the counts."""
        outcomes = self.read(seconds)
        return msgspec.structs.replace(self.page, outcomes=outcomes)

    def read_call(self, call: int, seconds: float, *, later: bool = False) -> OutcomePage:
        """The state of one call of a kept worker, waiting for the call's outcome. `later` results may follow that."""
        return msgspec.convert(self._get("/v1/calls", call=call, later=later or None, **_wait(seconds)), OutcomePage)

    def finished(self) -> Iterator[Item]:
        """The items of an array that have finished, in that order. This method retries through an outage."""
        return map(self.contents.item, self.outcomes())

    def outcomes(self) -> Iterator[Outcome]:
        """The outcomes so far, each once. This method retries through an outage."""
        seen = set()
        has_more = True
        while has_more:
            for outcome in patiently(lambda: self.read(0)):
                if outcome.call not in seen:
                    seen.add(outcome.call)
                    yield outcome
            has_more = self.page.has_more

    def items(self) -> list[Item]:
        """As `finished`, but by index."""
        return sorted(self.finished(), key=lambda item: item.index)

    @functools.cached_property
    def contents(self) -> Contents:
        return Contents(self.client, (self.namespace, self.job_id), patiently)

    def own_blobs(self) -> tuple[Outcome, ...]:
        """The outcomes of a run without a call log, with the results first. They have no `head`."""
        return result_blobs.outcomes(self._get("/v1/blobs"))

    def _blob(self, reference: str) -> Iterable[bytes]:
        name, *span = reference.split(".")
        if not span:
            return self._download(name)
        if name not in self._shared_blob:
            self._shared_blob = {name: b"".join(self._download(name))}
        start, end = map(int, span)
        return [self._shared_blob[name][start:end]]

    def _download(self, name: str) -> Iterator[bytes]:
        from orch.common.run_data.transfer import read_content
        from orch.sdk.client.run_data import blob_content  # a program that only runs jobs need not import the store
        from orch.sdk.launch.transfers import Meter, open_store

        job = (self.namespace, self.job_id)
        content = blob_content(self.client, job, name)
        outage_seconds = min(RETRY_SECONDS, self.deadline - time.monotonic())
        with open_store(self.client, job, outage_seconds) as remote, Meter("Downloading", content.size) as meter:
            for part in read_content(remote, content):
                meter.advance(len(part))
                yield part

    def _data(self, outcome: Outcome) -> bytes:
        name = f"{'error' if outcome.is_error else 'result'}-{outcome.call}"
        try:
            head = outcome.head or b"".join(self._blob(result_blobs.name_of(outcome)))
            return heads.join(head, self._blob)
        except ValueError as error:
            raise OrchError(f"{name} of job {self.job_id!r} is damaged: {error}") from None
        except DataLost as error:
            raise DataLost(f"{name} of job {self.job_id!r} was stored, but is lost: {error}") from None

    def value(self, outcome: Outcome) -> Any:
        """The return value of a call, or the item of an array."""
        if outcome.item_index is not None:
            return self.contents.item(outcome)
        data = self._data(outcome)
        try:
            return loads(data)
        except Exception as error:  # any class may raise anything while it is unpickled
            raise OrchError(
                f"the result of call {outcome.call} of job {self.job_id!r} cannot be unpickled here: {error!r}"
            ) from error

    def error(self, outcome: Outcome) -> RemoteError:
        """The failure of a call or of an item, which is also of the class of the exception that a call has raised."""
        remote, own = self.remote_error(outcome), raised_by(outcome)
        return remote if own is None else joined(own, remote)

    def remote_error(self, outcome: Outcome) -> RemoteError:
        """As `error`, but of no other class."""
        if outcome.item_index is not None:
            item = self.contents.item(outcome)
            message = f"item {item.index} of job {self.job_id!r} failed:\n{item.error}"
            return RemoteError(message, item.error, outcome.call)
        text = self._data(outcome).decode(errors="replace")
        return RemoteError(f"call {outcome.call} of job {self.job_id!r} failed:\n{text.rstrip()}", text, outcome.call)
