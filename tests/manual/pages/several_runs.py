"""Scene of guides/several-runs.md."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import fleet, found, scene

NOT_RUN = {
    "npx": "needs a project and packages from npm",
    "pytest --splits": "needs a project and a plugin from PyPI",
    "--watch": "never ends; tests/process/tasks/test_several.py runs it",
}


@scene("guides/several-runs.md", not_run=NOT_RUN)
def several_runs(read: Reader) -> None:
    laptop, _ = fleet(read)
    tower = read.machines["tower"]
    tower.join(laptop)
    # In these scenes, tower belongs to another person.
    owner = found(r"owner=[\w~]+", laptop.sh("hivemesh run tower --no-tree -- true 2>&1 || true"))
    tower.sh(f"hivemesh config add policy 'allow {owner}'")
