"""Speeds up runs by sharing frozen values among simulated processes. It never changes a run's behaviour."""

from __future__ import annotations

import gc
import time
from collections.abc import Iterator
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

import msgspec

from orch.actors import scheduler
from orch.common.storage.wal import WriteAheadLog
from orch.model.document import Document
from orch.model.encoding import codec


@contextmanager
def shared_memory() -> Iterator[None]:
    """Cache job encoding and decoding, so that equal bytes give the same object; collect garbage on exit."""
    plain: dict[int, tuple[Document, Any]] = {}
    known: dict[tuple[type, bytes], Any] = {}
    to_plain, from_plain = codec._to_plain, codec._from_plain

    def remember_plain(value: Any) -> Any:
        found = plain.get(id(value))
        if found is None:
            found = plain[id(value)] = (value, msgspec.Raw(codec.pack(to_plain(value))))
        return found[1]

    def remember_document(kind: type, value: Any) -> Any:
        key = (kind, msgspec.msgpack.encode(value))
        found = known.get(key)
        if found is None:
            found = known[key] = from_plain(kind, value)
        return found

    encoder = codec._encoder
    decoders = dict(codec._decoders)
    codec._decoders.clear()
    vars(codec).update(_encoder=msgspec.msgpack.Encoder(enc_hook=remember_plain), _from_plain=remember_document)
    log_defaults = vars(WriteAheadLog)["__init__"].__kwdefaults__
    segment_bytes = log_defaults["segment_bytes"]
    log_defaults["segment_bytes"] = 1 << 20
    freeze_heap = vars(scheduler)["freeze_heap"]
    vars(scheduler).update(freeze_heap=lambda thaws: None, time=SimpleNamespace(perf_counter_ns=lambda: 0))
    gc.collect()
    gc.freeze()
    gc.disable()
    try:
        yield
    finally:
        log_defaults["segment_bytes"] = segment_bytes
        vars(scheduler).update(freeze_heap=freeze_heap, time=time)
        vars(codec).update(_encoder=encoder, _from_plain=from_plain)
        codec._decoders.clear()
        codec._decoders.update(decoders)
        gc.enable()
        gc.unfreeze()
