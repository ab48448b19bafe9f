"""A training loop. `load` judges a checkpoint, in the task and in the test.

A shard is a step's number, repeated. A checkpoint is whole if it has the same step of every rank.
"""

import json
import mmap
import os
import random
import shutil
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from contextlib import closing
from pathlib import Path

WAYS = ("rename", "numbered", "in place", "asynchronous", "sqlite", "memory map")
CRASH_SAFE = {"rename", "asynchronous", "sqlite", "memory map"}
"""With a single rank, these load after a crash at any instant."""
BLOCKS = 4
BROKEN = 3


def block(step, size):
    return step.to_bytes(8) * (size // BLOCKS // 8)


def step_of(content, size):
    step = int.from_bytes(content[:8])
    return {step} if len(content) == size and content == block(step, size) * BLOCKS else set()


def steps_of(directory, way, rank, size):
    """The steps that a rank can load; None without a save."""
    if way == "numbered":
        saves = sorted(directory.glob("step-*"), key=lambda path: int(path.name[5:]))
        path = saves[-1] / f"shard-{rank}" if saves else None
        return path and (step_of(path.read_bytes(), size) if path.exists() else set())
    path = directory / f"shard-{rank}"
    if not path.exists():
        return None
    if way == "sqlite":
        with closing(sqlite3.connect(path)) as database:
            assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
            has_table = database.execute("select name from sqlite_master").fetchall()
            rows = database.execute("select step, data from saves").fetchall() if has_table else []
        steps = [step for step, data in rows if data == block(step, size)]
        is_whole = len(steps) == len(rows) and all(steps.count(step) == BLOCKS for step in steps)
        return None if not rows else set(steps) if is_whole else set()
    content = path.read_bytes()
    if way == "memory map":  # a header names the last step, and two slots take turns
        if not (last := int.from_bytes(content[:8])):
            return None
        slots = [step_of(content[8 + slot * size : 8 + (slot + 1) * size], size) for slot in (0, 1)]
        return slots[0] | slots[1] if last in slots[last % 2] else set()
    return step_of(content, size)


def load(directory, way, ranks, size):
    """The step; 0 without a save, and None for a broken save."""
    try:
        found = [steps_of(directory, way, rank, size) for rank in range(ranks)]
    except sqlite3.DatabaseError, AssertionError:
        return None
    if all(steps is None for steps in found):
        return 0
    return max(set.intersection(*(steps or set() for steps in found)), default=None)


class Saver:
    def __init__(self, directory, way, rank, size, rng):
        self.directory, self.way, self.size, self.rng = directory, way, size, rng
        self.path = directory / f"shard-{rank}"
        self.thread = None
        if way == "sqlite":
            self.database = sqlite3.connect(self.path)
            self.database.execute(f"pragma journal_mode = {rng.choice(['wal', 'delete'])}")
            self.database.execute("pragma synchronous = off")
            self.database.execute("pragma cache_size = 2")  # a transaction spills into the file
            self.database.execute("create table if not exists saves (step, data)")
        elif way == "memory map":
            with self.path.open("a+b") as file:
                file.truncate(8 + 2 * size)
                self.table = mmap.mmap(file.fileno(), 0)

    def blocks(self, step):
        for _ in range(BLOCKS):
            yield block(step, self.size)
            time.sleep(self.rng.uniform(0, 0.05))

    def write(self, path, step):
        with path.open("wb", buffering=0) as file:
            file.writelines(self.blocks(step))

    def replace(self, step):
        self.write(self.path.with_suffix(".tmp"), step)
        self.path.with_suffix(".tmp").replace(self.path)

    def save(self, step):
        if self.way == "rename":
            self.replace(step)
        elif self.way == "in place":
            self.write(self.path, step)
        elif self.way == "asynchronous":
            self.finish()
            self.thread = threading.Thread(target=self.replace, args=(step,), daemon=True)
            self.thread.start()
        elif self.way == "numbered":
            (self.directory / f"step-{step}").mkdir(exist_ok=True)
            self.write(self.directory / f"step-{step}" / self.path.name, step)
            for old in self.directory.glob("step-*"):
                if int(old.name[5:]) < step - 1:
                    shutil.rmtree(old)
        elif self.way == "sqlite":
            self.database.execute("delete from saves where step != ?", (step - 1,))
            for data in self.blocks(step):
                self.database.execute("insert into saves values (?, ?)", (step, data))
            self.database.commit()
        else:
            self.table.seek(8 + step % 2 * self.size)
            for data in self.blocks(step):
                self.table.write(data)
            self.table[:8] = step.to_bytes(8)

    def finish(self):
        if self.thread:
            self.thread.join()


def fail(*_):
    raise RuntimeError("the test's exception")


def exhaust_memory(*_):
    held = []
    for _ in range(1024):
        held.append(b"x" * (8 << 20))
    os.kill(os.getpid(), signal.SIGKILL)  # on a host without memory limits


def main(case, shared):
    directory = Path(os.environ["ORCH_CHECKPOINT_DIR"])
    rank, ranks = int(os.environ["NOMAD_ALLOC_INDEX"]), case["ranks"]
    signal.signal(signal.SIGUSR1, fail)
    signal.signal(signal.SIGUSR2, exhaust_memory)
    signal.signal(signal.SIGTERM, signal.SIG_IGN if case["ignores_stop"] else lambda *_: sys.exit(0))
    (directory / "settings").write_text(f"started at {time.time()}")
    step = load(directory, case["way"], ranks, case["size"])
    with (shared / "starts").open("a") as starts:
        print(json.dumps({"pid": os.getpid(), "step": step, "node": os.environ["NODE"]}), file=starts)
    if step is None or case.get("only_loads"):
        sys.exit(BROKEN if step is None else 0)
    rng = random.Random(f"{case['seed']} {step}")
    saver = Saver(directory, case["way"], rank, case["size"], random.Random())
    attempt = os.environ.get("ORCH_GANG_ATTEMPT")
    while True:
        step += 1
        (shared / f"{attempt}.{step}.{rank}").touch()
        while not all((shared / f"{attempt}.{step}.{other}").exists() for other in range(ranks)):
            time.sleep(0.02)
        saver.save(step)
        if case["declares"]:
            saver.finish()
            subprocess.run(["sh", os.environ["ORCH_SAVE_COMPLETE"], *rng.choice([[], [], ["-wait"]])], check=True)
        time.sleep(rng.uniform(0, case["longest_step"]))


if __name__ == "__main__":
    main(json.loads(sys.argv[1]), Path(sys.argv[2]))
