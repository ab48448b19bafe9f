"""Caches whose entries users can make large are bounded in bytes."""

from __future__ import annotations

import weakref

import pytest

from orch.model.document import MAX_SHARED_LENGTH
from orch.model.encoding import codec
from orch.model.jobs.job import Constraint, Job
from orch.model.lang.text_cache import cache_short
from orch.model.util.sized_cache import ENTRY_BYTES, SizedCache
from orch.server.api.encoding.json_cache import JSONCache


def test_a_sized_cache_evicts_its_oldest_entries() -> None:
    cache: SizedCache[str, int] = SizedCache(3 * (1000 + ENTRY_BYTES))
    for value, key in enumerate("abcad"):
        cache.put(key, value, 1000)
    assert [cache.get(key) for key in "abcd"] == [3, None, 2, 4]


def test_empty_values_count_too() -> None:
    cache: SizedCache[int, int] = SizedCache(2 * ENTRY_BYTES)
    for key in range(3):
        cache.put(key, key, 0)
    assert [cache.get(key) for key in range(3)] == [None, 1, 2]


def test_an_oversized_entry_stays_only_until_the_next_entry() -> None:
    cache: SizedCache[str, int] = SizedCache(1000)
    cache.put("large", 1, 5000)
    assert cache.get("large") == 1
    cache.put("small", 2, 0)
    assert (cache.get("large"), cache.get("small")) == (None, 2)


def test_the_json_cache_is_bounded_and_keeps_no_job_alive() -> None:
    strings, job = JSONCache(25_000), Job.trusted({"ID": "j"})
    first = [strings.of(key, job, lambda: "x" * 10_000) for key in range(3)]
    assert strings.of(1, job, lambda: "new") is first[1]
    assert bytes(strings.of(0, job, lambda: "evicted")) == b'"evicted"'
    reference, job = weakref.ref(job), job.changed(name="next")
    assert reference() is None
    assert bytes(strings.of(2, job, lambda: "changed")) == b'"changed"'


def test_the_json_of_a_deleted_job_leaves_the_cache() -> None:
    strings, kept, deleted = JSONCache(25_000), Job.trusted({"ID": "kept"}), Job.trusted({"ID": "deleted"})
    text = strings.of("kept", kept, lambda: "x" * 10_000)
    strings.of("deleted", deleted, lambda: "x" * 10_000)
    del deleted
    strings.of("third", kept, lambda: "x" * 10_000)
    assert strings.get("kept", kept) is text


def test_the_json_of_a_job_outlives_the_job_that_it_replaced() -> None:
    strings, old, new = JSONCache(25_000), Job.trusted({"ID": "j"}), Job.trusted({"ID": "j"})
    strings.of("j", old, lambda: "old")
    text = strings.of("j", new, lambda: "new")
    del old
    strings.of("other", new, lambda: "other")
    assert strings.get("j", new) is text


def test_long_strings_are_parsed_without_the_cache() -> None:
    parse = cache_short(8, max_length=3)(list)
    assert parse("abc") is parse("abc")
    assert parse("abcd") is not parse("abcd")


def test_only_short_blocks_are_shared_between_documents() -> None:
    short, long = {"RTarget": "x"}, {"RTarget": "x" * MAX_SHARED_LENGTH}
    assert Constraint.trusted(short) is Constraint.trusted(short)
    assert Constraint.trusted(long) is not Constraint.trusted(long)
    assert Constraint.trusted(long).to_json()["RTarget"] == long["RTarget"]


@pytest.mark.parametrize(("size", "most"), [(10, codec.MAX_FORMS), (codec.FORM_BYTES // 4, 3)])
def test_the_codec_keeps_few_task_groups_alive(size: int, most: int) -> None:
    text, references = "x" * size, []
    for _ in range(most + 2):
        job = Job.trusted({"ID": "j", "TaskGroups": [{"Name": "g", "Meta": {"k": text}}]})
        codec.pack(job)
        references.append(weakref.ref(job.task_groups[0]))
    assert 1 < sum(reference() is not None for reference in references) <= most
