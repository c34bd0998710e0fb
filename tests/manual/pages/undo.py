"""The scene of the guide to undo."""

from __future__ import annotations

from node.hooks.undo.loss import EDITED, Loss
from node.hooks.undo.save import set_aside
from tests.manual.reader import Reader
from tests.manual.scenes import scene


@scene("guides/undo.md")
def undo(read: Reader) -> None:
    """The hook's saving with real agents is in ``tests/process/hooks/test_undo_agents.py``."""
    laptop, files = read.machines["laptop"], "src/cart.py src/prices.py tests/test_cart.py"
    laptop.sh(f"mkdir src tests; touch {files}; git add .; git commit -qm Cart; echo work | tee {files}")
    set_aside(laptop.home.undo_dir, Loss([str(laptop.shop)], [EDITED]), what="git reset --hard", by="claude 8be95b7b")
    laptop.sh("git reset --hard")
    read.rest()
    assert laptop.sh(f"cat {files}").split() == ["work"] * 3
