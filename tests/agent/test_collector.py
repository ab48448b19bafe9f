"""A server's garbage collections examine few objects, except for a full collection, which is rare."""

import gc

from orch.agent import collector


def test_only_time_brings_a_full_collection_and_young_generations_stay_small(monkeypatch):
    now, young, full = [0.0], [], []

    def watch(phase, info):
        if phase == "start" and info["generation"] == 2:
            full.append(now[0])
        elif phase == "start":
            young.append(len(gc.get_objects(0)) + len(gc.get_objects(1)))

    monkeypatch.setattr(collector, "OLD", 1)
    before, callbacks = gc.get_threshold(), [collector.Pacer(lambda: now[0]), watch]
    gc.freeze()  # Python postpones a full collection until the old generation has grown by a quarter
    gc.callbacks.extend(callbacks)
    try:
        gc.collect()
        kept = []
        for now[0] in (1.0, collector.FULL_SECONDS, collector.FULL_SECONDS + 1):
            kept += [[] for _ in range(200_000)]
    finally:
        for callback in callbacks:
            gc.callbacks.remove(callback)
        gc.set_threshold(*before)
        gc.unfreeze()
    assert full == [0.0, collector.FULL_SECONDS]
    assert 0 < max(young) < 50_000
