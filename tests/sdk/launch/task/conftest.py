import sys

import pytest

from tests.sdk.launch.task.bench import Bench


@pytest.fixture
def bench(tmp_path):
    if sys.platform != "linux":
        pytest.skip("needs Linux")
    made = Bench(tmp_path)
    yield made
    made.close()
