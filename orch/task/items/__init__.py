"""Runs the items of an array.

An array is a `map` whose workers start a process for each call (`item_worker.py`), so an item is no unit of scheduling.
An item's outcome has its exit code, holds or names its logs, and names the manifest in which the node has stored the
outputs of a batch of items (`item_record.py`). Between items the worker undoes what inotify has reported
(`item_space.py`). The worker's decisions about an item are in `item_rules.py`.
"""
