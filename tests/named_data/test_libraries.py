"""The `datasets` library, which writes caches beside its data, reads an input in an isolated run of a member."""

import pytest

from tests.support.marks import needs_isolation

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(900), needs_isolation]

PREPARE = """
import datasets
datasets.Dataset.from_dict({"x": list(range(100))}).save_to_disk("out")
"""
READ = """
import datasets
rows = datasets.load_from_disk("data").map(lambda row: {"y": 2 * row["x"]}).filter(lambda row: row["y"] < 100)
parts = rows.shuffle(seed=1).train_test_split(0.1, seed=1)
print("rows", len(parts["train"]), len(parts["test"]))
"""
SETTINGS = {
    "requirements": "requirements.txt",
    "memory": "1GiB",
    "env": {"HF_HUB_OFFLINE": "1", "HF_HUB_DISABLE_TELEMETRY": "1"},
}


def test_datasets_maps_filters_shuffles_and_splits_an_input(team):
    team.write({"requirements.txt": "datasets\n", "prepare.py": PREPARE, "read.py": READ})
    prepare = team.run("python prepare.py", publish=["rows:out"], **SETTINGS)
    read = team.run("python read.py", inputs=["rows:data"], after=prepare, **SETTINGS)
    assert "rows 45 5" in read.wait("complete", 800).logs()
    assert not [path for tree in team.trees() for path in tree.glob("cache-*")]
