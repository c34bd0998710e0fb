"""Copies that the hook of version 0.3.0 made are restored by this one."""

from __future__ import annotations

import subprocess
import sys
import zipfile

import pytest

from tests.fakes.destroyed import make_busy_tree, picture, shell
from tests.fakes.watched import Watched
from tests.features.hooks.test_hook_saves import event
from tests.released.installation import V0_3_0
from tests.released.wheels import built

UNHURRIED = """import sys
from node.hooks import program, save_before_call as save, watchdog
from node.hooks.undo import routine, routine_copy
save.SAVE_S = save.HUNG_S = routine.HUNG_S = routine_copy.LOOK_S = watchdog.STUCK_S = 600
program.Hook(sys.argv[1:]).run()
"""


@pytest.mark.parametrize(
    ("shown", "line", "words"),
    [
        ("", "git reset --hard; git clean -fdx; git stash drop", []),
        ("./tidy.sh", "rm .env; echo > src/edited.c", ["--yes"]),  # That version did not note what a call changed.
        ("./tidy.sh", "rm .env; git checkout src/edited.c", ["--changed"]),
    ],
)
def test_its_copies_come_back(tmp_path, shown, line, words):
    with zipfile.ZipFile(built(V0_3_0)) as wheel:
        wheel.extractall(tmp_path, [name for name in wheel.namelist() if name.endswith(".py")])
    shop = make_busy_tree(tmp_path.resolve() / "shop")
    session, wanted = Watched(tmp_path / "home", shop), picture(shop)
    hook = [sys.executable, "-S", "-c", UNHURRIED, "PreToolUse", "--agent", "claude", "--home", session.home.data_dir]
    packages = tmp_path / "hivemesh/packages"
    subprocess.run(hook, input=event(shop, shown or line), env={"HOME": str(tmp_path)}, cwd=packages, check=True)
    shell(shop, line)
    [row] = session.undo("--all")
    session.script("true")
    assert (row["routine"], session.undo(row["id"], *words)["not_restored"]) == (bool(shown), [])
    assert picture(shop) == wanted
