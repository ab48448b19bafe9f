"""`job keep`, and the expiry in `job status`."""

from tests.cli.commands.members import fields


def test_a_kept_result_does_not_expire_until_that_is_undone(member):
    job = member.finish("touch result", outputs=["result"])

    def expiry(program="orch"):
        return fields(member(f"job status {job.id}", program=program).out).get("Result Expires")

    member(f"job keep {job.id}")
    assert (expiry(), expiry("nomad")) == ("never (kept)", None)
    member(f"job keep -undo {job.id}")
    assert expiry() != "never (kept)"
