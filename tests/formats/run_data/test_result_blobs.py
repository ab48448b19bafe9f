"""The outcomes of a run that has a blob for each."""

from orch.formats.run_data import result_blobs


def test_results_precede_errors_and_other_blobs_are_no_outcomes():
    outcomes = result_blobs.outcomes(["error-0", "part-0", "result-0", "result-0.1", "error-12"])
    assert [(outcome.call, outcome.is_error) for outcome in outcomes] == [(0, False), (12, True), (0, True)]
    assert list(map(result_blobs.name_of, outcomes)) == ["result-0", "error-12", "error-0"]
