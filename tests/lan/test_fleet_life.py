"""No single machine is the fleet: lessons, work and rights after machines are added, lost and replaced.

With ``HIVEMESH_WHEEL=FILE`` the machines run that released version.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest

from tests.effort import soak_only
from tests.lan.fleet_life import FleetLife, open_fleet_life
from tests.process.nodes import until
from tests.process.terminals import needs_tmux
from tests.released.installation import Installation

pytestmark = needs_tmux
WHEEL = os.environ.get("HIVEMESH_WHEEL")


@pytest.fixture
def life(tmp_path: Path) -> Iterator[FleetLife]:
    with open_fleet_life(tmp_path, Installation(tmp_path / "released", Path(WHEEL)) if WHEEL else None) as life:
        life.teach(life.admin)
        yield life


def test_with_the_default_answers_the_second_machine_replaces_the_first(life: FleetLife) -> None:
    laptop, mini = life.admin, life.install("mini")
    life.pair(mini)
    laptop.run("rule", "add", 'deny command="make deploy"', "--everywhere")
    laptop.run("spend", "limit", "23", "--per", "day")
    finish = life.start_work(laptop)
    name = life.wipe(laptop)
    finish()
    new = life.install("laptop")
    life.pair(new)
    life.remove(laptop, name, "")
    until("the rule is there", lambda: "make deploy" in new.run("rule", "list").out)
    until("the limit is there", lambda: "23" in new.run("spend", "limit").out)
    assert len(life.answers) == 3, life.answers


@pytest.mark.parametrize(("seed", "steps"), [(1008, 4), *soak_only(*((seed, 10) for seed in range(1, 5)))])
def test_a_seeded_life(life: FleetLife, seed: int, steps: int) -> None:
    random = Random(seed)
    for _ in range(steps):
        life.take_step(random)
    life.bring_back()
