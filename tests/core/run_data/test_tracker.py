"""Which nodes the leader names to a fetching node."""

import pytest

from orch.core.run_data import tracker
from orch.core.run_data.protocol import Announce
from orch.core.run_data.tracker import Tracker, read_ticket, topic_of
from orch.model.run_data.stored import Content, DataRecord


def announce(leader, node, now=1000, **topics):
    return leader.announce(Announce(node_id=str(node), host="h", port=1, **topics), now)


def view(leader, node, now=1000):
    return {peer.node_id: peer.cohort for peer in announce(leader, node, now, fetching=(b"t",)).views[0]}


@pytest.mark.parametrize(("role", "seconds"), [("fetching", tracker.FETCHER_SECONDS), ("held", tracker.HOLDER_SECONDS)])
def test_an_announcement_counts_until_its_expiry_or_withdrawal(role, seconds):
    leader = Tracker(b"secret")
    for node in ("silent", "done"):
        announce(leader, node, **{role: (b"t",)})
    announce(leader, "done")
    assert view(leader, "new", 1000 + seconds).keys() == {"silent", "new"}
    assert view(leader, "new", 1001 + seconds).keys() == {"new"}


def test_each_cohort_draws_on_one_earlier_cohort_and_a_free_seat_is_filled(monkeypatch):
    monkeypatch.setattr(tracker, "COHORT", 2)
    monkeypatch.setattr(tracker, "FAN_OUT", 2)
    leader = Tracker(b"secret")
    cohorts = [set(view(leader, node).values()) for node in range(12)]
    assert cohorts[::2] == cohorts[1::2] == [{0}, {1, 0}, {2, 0}, {3, 1}, {4, 1}, {5, 2}]
    announce(leader, 0, held=(b"t",))
    assert view(leader, "new") == {"0": None, "1": 0, "new": 0}


def test_the_holders_take_turns():
    leader = Tracker(b"secret")
    for node in range(2 * tracker.HOLDERS):
        announce(leader, node, held=(b"t",))
    first, second = view(leader, "new"), view(leader, "new")
    assert len(first) == tracker.HOLDERS + 1 and first.keys() & second.keys() == {"new"}


def test_a_ticket_states_its_topic_and_expiry():
    response = announce(Tracker(b"secret"), "a", fetching=(b"t",))
    ((peer,),) = response.views
    assert read_ticket(response.secret, peer.ticket) == (b"t", 1000 + tracker.TICKET_SECONDS, peer.key)


def test_a_topic_depends_on_the_files_and_the_selection_and_not_on_the_job():
    def topic(content=b"1", selection="", **fields):
        return topic_of([DataRecord(name="", content=Content(inline=content), **fields)], selection)

    assert len({topic(), topic(b"2"), topic(selection="out"), topic(space="2-b")}) == 4
    assert topic(job_id="other") == topic()


def test_a_node_keeps_its_arrival_appears_once_and_has_its_own_secret():
    leader = Tracker(b"secret")
    responses = [announce(leader, node, fetching=(b"t",), held=(b"t",)) for node in "aba"]
    ((own, other),) = responses[-1].views
    assert [(peer.node_id, peer.arrival) for peer in (own, other)] == [("a", 0), ("b", 1)]
    assert [bool(read_ticket(response.secret, other.ticket)) for response in responses] == [False, True, False]


def test_a_holder_expires_behind_an_older_holder_that_keeps_announcing():
    leader = Tracker(b"secret")
    for node, now in (("steady", 0), ("gone", 1), ("steady", 100)):
        announce(leader, node, now, held=(b"t",))
    assert view(leader, "new", 2 + tracker.HOLDER_SECONDS).keys() == {"steady", "new"}
