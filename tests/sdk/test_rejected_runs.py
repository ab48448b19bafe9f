"""A run that the cluster rejects leaves nothing that counts against its namespace."""

import os

import pytest

import orch
from orch.cli.main import main
from orch.core.state.run_data.stored import usage
from orch.model.errors import BadRequest, Conflict
from orch.sdk.runs import run_script
from tests.support.wait import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("cache")]


def test_a_rejected_run_leaves_no_upload_and_a_limit_below_the_usage_gives_a_warning(running, tmp_path, capfd):
    root = running.cluster.client
    root.put("/v1/namespace", {"Name": "small", "Policy": {"MaxStoredBytes": 4 << 20, "MaxPriority": 60}})
    client = orch.Client(running.address, token=root.token, namespace="small")
    (script := tmp_path / "train.py").touch()
    (tmp_path / "data").write_bytes(os.urandom(2 << 20))

    def start(priority):
        return run_script(script, working_dir=tmp_path, cluster=orch.Cluster(client), priority=priority, memory="1TiB")

    def stored():
        return [usage(server.state(), with_history=True)["small"] for server in running.local.servers.values()]

    with pytest.raises(BadRequest, match="max_priority"):
        start(70)
    wait_until(lambda: stored() == [0, 0, 0], "the deletion on all servers")
    corrected = start(60)
    with pytest.raises(Conflict, match="is registered"):
        client.delete("/v1/blobs", job=corrected.id)
    wait_until(lambda: min(stored()) > 2 << 20, "the upload on all servers")

    (file := tmp_path / "small.hcl").write_text('name = "small"\npolicy {\n  max_stored_bytes = "1MiB"\n}\n')
    assert (
        main(["namespace", "apply", f"-address={running.address}", f"-token={root.token}", "-dry-run", str(file)]) == 0
    )
    assert "more than a max_stored_bytes of 1" in capfd.readouterr().err
