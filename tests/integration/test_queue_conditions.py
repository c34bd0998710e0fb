"""The probes that record which conditions a test reaches, and the ranking of scenes by them."""

from __future__ import annotations

import marshal
import random
import sys
from pathlib import Path

import pytest

from tests.support.queue.conditions import Reach
from tests.support.queue.probes import Condition, compile_with_probes
from tests.support.queue.rank import rank

SOURCE = '''"""The module."""
from __future__ import annotations
def judge(values):
    """The function."""
    for value in values:
        if value == 0:
            return None if len(values) > 1 else 0
        try:
            int(value)
        except ValueError:
            return "no number"
'''
HEADER_BYTES = 16


@pytest.mark.parametrize(
    ("values", "outcomes"),
    [
        ([], {"called"}),
        ([0], {"called", "loop entered", "true", "value if false"}),
        ([1, 0], {"called", "loop entered", "false", "true", "value if true"}),
        (["x"], {"called", "loop entered", "false", "caught"}),
    ],
)
def test_probes_mark_what_runs_and_change_no_result(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, values: list[object], outcomes: set[str]
):
    (tmp_path / "judge.py").write_text(SOURCE)
    table: list[Condition] = []
    compiled = compile_with_probes(tmp_path / "judge.py", "judge.py", table)
    marks = bytearray(len(table))
    monkeypatch.setattr(sys, "_reached_", marks, raising=False)
    probed, plain = {}, {}
    exec(marshal.loads(compiled[HEADER_BYTES:]), probed)
    exec(SOURCE, plain)

    assert probed["judge"](values) == plain["judge"](values)
    assert (probed["__doc__"], probed["judge"].__doc__) == ("The module.", "The function.")
    assert {condition.outcome for condition, mark in zip(table, marks, strict=True) if mark} == outcomes


@pytest.mark.parametrize("seed", range(5))
def test_each_ranked_scene_adds_the_most_for_a_second_of_those_that_are_left(seed: int):
    draw = random.Random(seed)
    left = [Reach(str(n), draw.uniform(2, 20), draw.getrandbits(200) & draw.getrandbits(200)) for n in range(20)]
    reached = draw.getrandbits(200)
    for scene, added in rank(list(left), reached):
        assert added == (scene.conditions & ~reached).bit_count()
        assert added / scene.time_s == max((other.conditions & ~reached).bit_count() / other.time_s for other in left)
        reached |= scene.conditions
        left.remove(scene)
    assert not left
