"""`job keep`, and the expiry in `job status`."""

import orch
from tests.cli.commands.members import fields
from tests.cli.commands.responses import respond
from tests.support.cases import cases


def test_a_kept_result_does_not_expire_until_that_is_undone(member):
    job = member.finish("touch result", outputs=["result"])

    def expiry(program="orch"):
        return fields(member(f"job status {job.id}", program=program).out).get("Result Expires")

    member(f"job keep {job.id}")
    assert (expiry(), expiry("nomad")) == ("never (kept)", None)
    member(f"job keep -undo {job.id}")
    assert expiry() != "never (kept)"


TIME = 1_900_000_000 * 10**9


@cases(
    "expiry, expires, evicted",
    a_server_of_an_earlier_release=(orch.NotFound("no such route"), None, None),
    a_time=({"IsStored": True, "Time": TIME}, "`orch job keep -namespace NAMESPACE j` prevents that", None),
    an_eviction=({"Eviction": {"Time": TIME, "Reason": "too old"}}, None, "too old"),
)
def test_the_expiry_with(member, monkeypatch, expiry, expires, evicted):
    member.submit("j", Type="batch", NodePool="empty")
    respond(monkeypatch, "/v1/history/expiry", expiry)
    shown = fields(member("job status -short j").out.replace(member.namespace, "NAMESPACE"))
    for name, end in (("Result Expires", expires), ("Evicted", evicted)):
        assert shown[name].endswith(end) if end else name not in shown
