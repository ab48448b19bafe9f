import pytest
from hypothesis import given
from hypothesis import strategies as st

from orch.model.run_data.owners import HISTORY_OWNER, DataOwner, JobOwner, UploadOwner, VersionOwner, key_of, owner_in


@pytest.mark.parametrize(
    ("key", "owner"),
    [
        ("train-1", JobOwner(job_id="train-1")),
        ("data", JobOwner(job_id="data")),
        ("data models/small@12", VersionOwner(name="models/small", number=12)),
        ("upload 00ff", UploadOwner(upload_id="00ff")),
        ("\x00history", HISTORY_OWNER),
    ],
)
def test_the_stored_keys_keep_their_spelling(key: str, owner: DataOwner) -> None:
    assert (owner_in(key), key_of(owner)) == (owner, key)


@given(st.sampled_from(["", "data ", "upload ", "\x00history"]), st.text("a@01 \n\x00٣"))
def test_any_key_has_one_owner(prefix: str, rest: str) -> None:
    assert key_of(owner_in(prefix + rest)) == prefix + rest
