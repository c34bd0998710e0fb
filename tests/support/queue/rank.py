"""Ranks scenes by the conditions that they add for each second, from the record of ``--record-conditions``.

``python -m tests.support.queue.rank PATH...`` lists the scenes in these paths, the most valuable first. All other tests
count as kept. With ``--only``, it lists instead the conditions that no other test reaches. The steps:

    python -m tests.support.queue.probes                       # compiles the source with probes
    python -m pytest -q --full --room=inbox --record-conditions
    python -m tests.support.queue.rank tests/process/inbox
    python -m tests.support.queue.probes --remove
"""

from __future__ import annotations

import argparse
import heapq
import linecache
from collections.abc import Iterable, Iterator

from tests.support.queue.conditions import Reach, read_reaches
from tests.support.queue.probes import Condition, read_table
from tests.support.queue.rooms import ROOT
from tests.support.queue.times import SCENE_S


def union(reaches: Iterable[Reach]) -> int:
    conditions = 0
    for reach in reaches:
        conditions |= reach.conditions
    return conditions


def rank(scenes: list[Reach], reached: int) -> Iterator[tuple[Reach, int]]:
    """Yield each scene with the number of conditions that it adds to ``reached`` and to the scenes before it."""
    # A scene's gain only falls, so an older figure is an upper bound, and only the best one needs a new count.
    waiting = [(-float("inf"), index) for index in range(len(scenes))]
    while waiting:
        _, index = heapq.heappop(waiting)
        scene = scenes[index]
        added = (scene.conditions & ~reached).bit_count()
        entry = (-added / scene.time_s, index)
        if waiting and entry > waiting[0]:
            heapq.heappush(waiting, entry)
            continue
        reached |= scene.conditions
        yield scene, added


def rows_of(conditions: int) -> list[int]:
    return [row for row, digit in enumerate(reversed(f"{conditions:b}")) if digit == "1"]


def describe(condition: Condition) -> str:
    code = linecache.getline(str(ROOT / condition.file), condition.line).strip()
    return f"{condition.file}:{condition.line} {condition.function}: {condition.outcome}: {code}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("paths", nargs="+", metavar="PATH", help="the beginning of a test's id, such as tests/lan")
    parser.add_argument("--only", action="store_true", help="list the conditions that only these scenes reach")
    options = parser.parse_args()
    scenes, others = [], []
    for reach in read_reaches():
        if "::" in reach.name and reach.time_s >= SCENE_S and reach.name.startswith(tuple(options.paths)):
            scenes.append(reach)
        else:
            others.append(reach)
    if options.only:
        table = read_table()
        for row in rows_of(union(scenes) & ~union(others)):
            print(describe(table[row]))
        return
    print("   sum    time  added")
    total_s = 0.0
    for scene, added in rank(scenes, union(others)):
        total_s += scene.time_s
        print(f"{total_s:6.0f} s {scene.time_s:5.1f} s {added:5} {scene.name}")


if __name__ == "__main__":
    main()
