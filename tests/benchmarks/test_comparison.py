"""The table and the chart of orch beside its peers."""

from xml.etree import ElementTree

import pytest

from benchmarks.comparison import BENCHMARKS, bars, results_of, table
from benchmarks.picture import draw_ratios
from benchmarks.support import report


@pytest.fixture
def results(capsys):
    for rate in (9000, 1000, 4936):
        report("mixed-100.placements", rate, "1/s", system="orch")
    report("mixed-100.placements", 1234, "1/s", system="nomad")
    print("a line of Ray's")
    for process, cost in (("ingress", 150), ("relay", 50), ("haproxy", 50)):
        report(f"serving.request.{process}", cost, "µs")
    for process in ("ingress", "haproxy"):  # without the relay, the row would flatter orch
        report(f"serving.chunk.{process}", 10, "µs")
    return results_of(capsys.readouterr().out.splitlines())


def test_the_table_has_the_medians_of_complete_rows_and_a_longer_time_is_slower(results):
    assert table(results).splitlines()[2:] == [
        "| placements a second, jobs of 100 | Nomad | 4,940 | 1,230 | 4x |",
        "| CPU µs to proxy a request | HAProxy | 200 | 50 | 0.25x |",
    ]


def test_a_loss_is_drawn_as_large_as_a_win_by_the_same_factor(results, tmp_path):
    draw_ratios(tmp_path / "chart.svg", "orch & peers", bars(results))
    chart = ElementTree.parse(tmp_path / "chart.svg")
    win, loss = (bar.attrib for bar in chart.findall("{*}g/{*}rect"))
    assert int(win["x"]) - int(loss["x"]) == int(loss["width"]) == int(win["width"]) > 0
    assert win["fill"] != loss["fill"]
    assert [text.text for text in chart.findall("{*}g/{*}text[2]")] == [
        "4x as fast as Nomad",
        "0.25x as fast as HAProxy",
    ]


def test_a_list_is_compared_with_the_same_list_of_few_jobs(capsys):
    report("waits.lists.top.few", 100, "ms", system="orch", jobs=1000)
    report("waits.lists.top", 200, "ms", system="orch", jobs=30_000)
    lines = capsys.readouterr().out.splitlines()
    assert table(results_of(lines)).splitlines()[2:] == [
        "| ms for orch top, 30,000 jobs | with 1,000 jobs | 200 | 100 | 0.5x |",
    ]
    assert results_of(lines, BENCHMARKS["idle"].rows) == []
