"""Writes objects to a bucket with a checksum, and on request only if the object does not exist yet.

S3 demands a checksum under Object Lock. Some compatible stores reject checksums or conditions, so a rejected write is
repeated without the feature.
"""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING, Final, Literal, final

if TYPE_CHECKING:
    from obstore.store import ObjectStore

_REJECTED: Final = re.compile(r"status code: (400|403|501)\b")
"""403 comes from a store that leaves an unknown header out of the signature."""
_DAMAGED: Final = re.compile(r"<Code>(BadDigest|XAmzContent\w+Mismatch)</Code>")


def may_be_unsupported(error_text: str) -> bool:
    """Whether a write may have failed because the store lacks a feature, and not because the bytes were damaged."""
    return bool(_REJECTED.search(error_text)) and not _DAMAGED.search(error_text)


@final
class BucketWriter:
    """Writes whole objects. Thread-safe. Methods raise obstore's errors.

    `open_store` takes the keywords `has_checksums` and `headers` of `open_cloud`.
    """

    def __init__(self, open_store: Callable[..., ObjectStore], *, is_gcs: bool) -> None:
        self._open_store = open_store
        self._is_gcs = is_gcs
        self._sends_checksums = True

    def put(self, name: str, content: bytes) -> None:
        """Write an object, in the place of any earlier object of this name."""
        self._send(name, content, "overwrite")

    def create(self, name: str, content: bytes) -> None:
        """Write an object unless the name exists. A store without conditional writes overwrites the object."""
        from obstore.exceptions import AlreadyExistsError, BaseError

        try:
            with suppress(AlreadyExistsError):
                self._send(name, content, "create")
        except BaseError as error:
            if not may_be_unsupported(str(error)):
                raise
            self.put(name, content)

    def _send(self, name: str, content: bytes, mode: Literal["create", "overwrite"]) -> None:
        from obstore.exceptions import BaseError

        if self._sends_checksums:
            try:
                self._store_with_checksum(content).put(name, content, mode=mode, use_multipart=False)
                return
            except BaseError as error:
                if not may_be_unsupported(str(error)):
                    raise
        # Only a success without the checksum shows that the checksum was the reason. After a failure, the next write
        # has a checksum again, because the bucket may have got Object Lock.
        try:
            self._plain_store.put(name, content, mode=mode, use_multipart=False)
        except BaseError:
            self._sends_checksums = True
            raise
        self._sends_checksums = False

    def _store_with_checksum(self, content: bytes) -> ObjectStore:
        """obstore computes checksums only for S3, and takes headers only for a whole client."""
        if not self._is_gcs:
            return self._s3_store
        digest = hashlib.md5(content, usedforsecurity=False).digest()
        return self._open_store(headers={"Content-MD5": base64.b64encode(digest).decode()})

    @cached_property
    def _s3_store(self) -> ObjectStore:
        return self._open_store(has_checksums=True)

    @cached_property
    def _plain_store(self) -> ObjectStore:
        return self._open_store()
