"""The entries of a segment's index object."""

import zlib

from msgspec.structs import replace

from orch.core.run_data import index_objects
from orch.core.run_data.manifest import Entry, FileRole, Manifest
from orch.model.run_data.segments import Use
from tests.core.run_data.builders import chunk, member, record, segment


def test_an_entry_is_intact_only_whole_and_at_its_own_address():
    first = member(0)
    entry, named = index_objects.encode(7, [first]), first.digest + b"i" + bytes(11)
    assert entry == named + zlib.crc32(first.address.to_bytes(8) + named).to_bytes(4, "little")
    assert index_objects.is_intact(first.address, entry) and not index_objects.is_intact(first.address + 1, entry)
    for damaged in (entry[:-1], entry + b"\0", b"\1" + entry[1:]):
        assert not index_objects.is_intact(first.address, damaged)


def test_members_have_their_own_use_and_a_deleted_member_is_left_out():
    content = index_objects.encode(7, map(member, range(3)))
    assert index_objects.members(segment(Use(), Use(references=2)), content) == [member(0), member(1, references=2)]


def test_a_member_has_all_that_its_row_would_have():
    use = {"references": 3, "live_references": 2, "hold": "collected", "idle_clock": 4, "pin_clock": 5}
    place = {"is_in_bucket": True, "modify_index": 6}
    found = index_objects.members(replace(segment(Use(**use)), **place), index_objects.encode(7, [member(0)]))
    assert found == [member(0, **use, **place)]


def test_only_the_manifest_of_a_record_tells_its_addresses():
    first, row, second = member(0), chunk(9), member(1)
    files = [Entry(b"f", chunks=one.digest) for one in (first, row, second)]
    folded = record("r", first, row, second)
    addresses = index_objects.addresses_in(
        folded, Manifest(files={FileRole.WRITTEN: tuple(files[:2]), FileRole.UNDECLARED: (files[2],)})
    )
    assert addresses == {first.digest: first.address, second.digest: second.address}
    assert index_objects.addresses_in(folded, Manifest.plain(reversed(files))) == {}
