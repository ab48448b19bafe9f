"""Which MLflow stores get a warning."""

import random
import sqlite3
from contextlib import closing

import pytest

from orch.task.mlflow_stores import download_note, upload_note


def database(path, location):
    with closing(sqlite3.connect(path)) as store, store:
        store.execute("CREATE TABLE experiments AS SELECT ? AS artifact_location", [location])


@pytest.mark.parametrize(
    ("location", "is_named"),
    [
        ("/local/code/mlruns/0", True),
        ("file:///no%20such/mlruns/0", True),
        ("{project}/mlruns/0", False),
        ("{shared}/0", False),
        ("s3://bucket/0", False),
        ("mlflow-artifacts:/0", False),
    ],
)
@pytest.mark.parametrize("name", ["mlflow.db", "mlruns/0/meta.yaml"])
def test_only_a_store_whose_artifacts_are_out_of_reach_is_named(tmp_path, name, location, is_named):
    project = tmp_path / "project"
    (project / "mlruns/0").mkdir(parents=True)
    location = location.format(project=project, shared=tmp_path)
    if name == "mlflow.db":
        database(project / name, location)
    else:
        (project / name).write_text(f"artifact_location: {location}\nname: Default\n")
    assert (name in upload_note(project), name in download_note(project, [name])) == (is_named, is_named)


def test_a_damaged_database_raises_nothing_and_stays_as_it_is(tmp_path):
    path = tmp_path / "mlflow.db"
    database(path, "/local/code/mlruns/0")
    whole = path.read_bytes()
    chance = random.Random(1)
    for _ in range(200):
        damaged = bytearray(whole)
        for _ in range(4):
            damaged[chance.choice([chance.randrange(120), 4095 - chance.randrange(120), -chance.randint(1, 30)])] ^= (
                0x91
            )
        path.write_bytes(damaged)
        assert "\n" not in download_note(tmp_path, ["mlflow.db", "absent.db", "1/meta.yaml"])
        assert path.read_bytes() == damaged
