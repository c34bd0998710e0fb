"""The scene of the guide to undo."""

from __future__ import annotations

from pathlib import Path

from tests.manual.reader import Reader
from tests.manual.scenes import scene
from tests.support.fakes.watched import Watched


@scene("guides/undo.md")
def undo(read: Reader) -> None:
    """The hook's saving with real agents is in ``tests/process/hooks/test_undo_agents.py``."""
    laptop, files = read.machines["laptop"], "src/cart.py src/prices.py tests/test_cart.py"
    laptop.sh(f"mkdir src tests; touch {files}; git add .; git commit -qm Cart; echo work | tee {files}")
    Watched(Path(laptop.home.data_dir), laptop.shop).run("git reset --hard")
    read.rest()
    assert laptop.sh(f"cat {files}").split() == ["work"] * 3
