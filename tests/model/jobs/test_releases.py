"""Which job versions form a release, and which earlier releases may fill a slot."""

from orch.model.jobs.releases import group_releases, releases_of, repair_candidates
from tests.support.cases import cases
from tests.support.given_state import endpoint, group, version

REGIONS = {"Regions": [{"Name": "eu"}, {"Name": "us"}]}


def job(number, code="a", count=2, **fields):
    return version(number, group(code=code, count=count), **fields)


def numbers(releases):
    return [[one.version for one in release.versions] for release in releases]


@cases(
    "jobs, pruned, expected",
    counts=([job(2, count=3), job(0, "b"), job(1)], (), [[2, 1], [0]]),
    scaling_policy=([version(1, group(Scaling={"Max": 9})), job(0)], (), [[1, 0]]),
    same_content_again=([job(2), job(1, "b"), job(0)], (), [[2], [1], [0]]),
    system_job=([job(1, count=1, kind="system"), job(0, count=0, kind="system")], (), [[1, 0]]),
    batch_job=([job(1, count=3, kind="batch"), job(0, kind="batch")], (), [[1], [0]]),
    later_version_and_namesake=([job(1), job(2), job(1), job(0, CreateIndex=9)], (), [[1]]),
    one_rollout=([job(n, rollout_time=1, Multiregion=REGIONS) for n in (1, 0)], (), [[1, 0]]),
    two_rollouts=([job(n, rollout_time=n, Multiregion=REGIONS) for n in (2, 1)], (), [[2], [1]]),
    rollouts_of_level_4=([job(n, Multiregion=REGIONS) for n in (1, 0)], (), [[1], [0]]),
    pruned_versions=([job(4, "b"), job(3), job(2), job(1), job(0)], (3, 2, 0), [[4], [3, 2], [1, 0]]),
)
def test_releases_of(jobs, pruned, expected):
    assert numbers(releases_of(jobs[0], jobs[1:], pruned)) == expected


def test_a_release_includes_only_its_own_versions_and_is_stable_at_any_count():
    release = releases_of(job(2, count=3), [job(1, stable=True), job(0, "b")])[0]
    assert [release.includes(*key) for key in ((1, 0), (0, 0), (1, 9))] == [True, False, False]
    assert release.is_stable


def two(number, api=2, db=2):
    return version(number, group(count=api), group("db", db))


@cases(
    "jobs, pruned, is_scaled",
    one_version=([two(0)], (), False),
    new_count=([two(2, 3, 3), two(1, 3), two(0)], (), True),
    same_count_again=([two(1), two(0)], (), True),
    count_of_another_group=([two(1, db=3), two(0)], (), False),
    count_of_a_pruned_version=([two(1, 3), two(0)], (0,), False),
)
def test_a_group_counts_as_scaled_after(jobs, pruned, is_scaled):
    assert releases_of(jobs[0], jobs[1:], pruned)[0].is_scaled("api") == is_scaled


def test_a_failed_group_sees_no_new_release_in_the_changes_of_other_groups():
    def changed(number, api, db, **fields):
        return version(number, group(code=api), group("db", code=db), **fields)

    newest = changed(3, "bad", "c", rejected=("api",), stable=True)
    releases = releases_of(newest, [changed(2, "bad", "b"), changed(1, "bad", "a"), changed(0, "good", "a")])
    own = group_releases(releases, "api")
    assert (numbers(own), own[0].is_stable) == ([[3, 2], [1], [0]], False)
    assert (numbers(group_releases(releases, "db")), releases[0].is_stable) == ([[3], [2], [1], [0]], True)


@cases(
    "jobs, pruned, expected",
    earlier_releases=([job(2, "c"), job(1, "b"), job(0)], (), [1, 0]),
    stable_release=([job(1, "b", stable=True), job(0)], (), []),
    stop=([job(2, "c"), job(1, Stop=True), job(0)], (), []),
    count_0=([job(2, "c"), job(1, "b", 0), job(0)], (), []),
    absent_group=([job(2, "c"), version(1, group("db")), job(0)], (), []),
    pruned_count_0=([job(2, "c"), job(1, "b", 0), job(0)], (1,), [0]),
    pruned_release_with_slots=([job(2, "c"), job(1, "b"), job(0)], (1,), [1, 0]),
    sleeping_endpoint=([endpoint(1, code="b"), endpoint(0, 0)], (), [0]),
    stopped_endpoint=([endpoint(1, code="b"), endpoint(0, 0, Stop=True)], (), []),
    service_after_a_sleeping_endpoint=([job(1), endpoint(0, 0)], (), []),
    endpoint_after_an_empty_service=([endpoint(1), job(0, count=0)], (), []),
    endpoint_with_another_group=(
        [endpoint(1), endpoint(0).changed(task_groups=version(0, group("db")).task_groups)],
        (),
        [],
    ),
)
def test_repair_goes_back_to(jobs, pruned, expected):
    candidates = repair_candidates(releases_of(jobs[0], jobs[1:], pruned), "api")
    assert [release.newest.version for release in candidates] == expected


@cases(
    "earlier",
    other_content_of_the_group=version(0, group(code="good"), group("db")),
    other_content_of_the_job=version(0, group(), group("db"), Meta={"a": "b"}),
    no_such_group=version(0, group("db")),
)
def test_a_failed_groups_release_ends_at(earlier):
    releases = releases_of(version(1, group(), group("db", code="b"), rejected=("api",)), [earlier])
    assert numbers(group_releases(releases, "api")) == [[1], [0]]
