"""The indexes with several values and with sums follow every kind of write."""

from operator import itemgetter

from orch.core.state.rows.indexes import ValueSum
from orch.core.state.rows.tables import Journal, Table


def test_an_index_with_several_values_follows_single_and_bulk_writes():
    table = Table("rows", itemgetter(0), Journal())
    index = table.by_each(itemgetter(1))

    def found():
        index.check()
        return {value: sorted(key for key, _ in index.find(value)) for value in "abc" if index.count(value)}

    table.fill([(1, "ab")], 0)
    table.put_new([(2, "b"), (3, "cc")])
    assert found() == {"a": [1], "b": [1, 2], "c": [3]}
    table.put_changed([(1, "bc")])
    table.delete(3)
    assert found() == {"b": [1, 2], "c": [1]}


def test_a_sum_follows_single_and_bulk_writes_and_leaves_out_rows_without_a_value():
    table = Table("rows", itemgetter(0), Journal())
    sums = ValueSum(table, itemgetter(1), itemgetter(2))
    table.notify(sums)

    def totals():
        sums.check()
        return [sums.total(value) for value in ("a", "b", None)]

    table.fill([(1, "a", 1), (2, None, 10)], 0)
    table.put_new([(3, "a", 100), (4, None, 1000)])
    assert totals() == [101, 0, 0]
    table.put_changed([(1, "b", 2)])
    table.delete(3)
    assert totals() == [0, 2, 0]
