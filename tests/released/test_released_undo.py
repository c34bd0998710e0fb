"""Copies that the hooks of versions 0.3.0 to 0.5.0 made are restored by this one."""

from __future__ import annotations

import json
import subprocess
import sys
import time
import zipfile
from pathlib import Path

import pytest

from node.undo.stored_items import keep_budget_alone
from tests.features.hooks.test_hook_saves import event
from tests.released.installation import V0_3_0, V0_4_0, V0_5_0
from tests.released.wheels import built
from tests.support.fakes.destroyed import make_busy_tree, picture, shell
from tests.support.fakes.watched import Watched

UNHURRIED = """import sys
from node.hooks import program, save_before_call as save, watchdog
from node.hooks.undo import routine, routine_copy
save.SAVE_S = save.HUNG_S = routine.HUNG_S = routine_copy.LOOK_S = watchdog.STUCK_S = 600
program.Hook(sys.argv[1:]).run()
"""
UNHURRIED_SINCE_0_4_0 = """import sys
from node.hooks import program, save_before_call as save, watchdog
save.SAVE_S = save.HUNG_S = watchdog.STUCK_S = 600
program.Hook(sys.argv[1:]).run()
"""
DAY_MS = 86_400_000


def unpack(wheel: Path, folder: Path) -> Path:
    """Return the folder with the modules of a release."""
    with zipfile.ZipFile(built(wheel)) as archive:
        archive.extractall(folder, [name for name in archive.namelist() if name.endswith(".py")])
    return folder / "hivemesh/packages"


@pytest.mark.parametrize(
    ("shown", "line", "words"),
    [
        ("", "git reset --hard; git clean -fdx; git stash drop", []),
        ("./tidy.sh", "rm .env; echo > src/edited.c", ["--yes"]),  # That version did not note what a call changed.
        ("./tidy.sh", "rm .env; git checkout src/edited.c", ["--changed"]),
    ],
)
def test_its_copies_come_back(tmp_path, shown, line, words):
    packages = unpack(V0_3_0, tmp_path)
    shop = make_busy_tree(tmp_path.resolve() / "shop")
    session, wanted = Watched(tmp_path / "home", shop), picture(shop)
    hook = [sys.executable, "-S", "-c", UNHURRIED, "PreToolUse", "--agent", "claude", "--home", session.home.data_dir]
    subprocess.run(hook, input=event(shop, shown or line), env={"HOME": str(tmp_path)}, cwd=packages, check=True)
    shell(shop, line)
    [row] = session.undo("--all")
    session.script("true")
    assert (row["routine"], session.undo(row["id"], *words)["not_restored"]) == (bool(shown), [])
    assert picture(shop) == wanted


@pytest.mark.parametrize(("wheel", "budget_bytes"), [(V0_4_0, 1), (V0_5_0, 1 << 30)], ids=["0.4.0", "0.5.0"])
def test_copies_and_snapshots_come_back_and_no_budget_shortens_the_term_that_0_4_0_gave(tmp_path, wheel, budget_bytes):
    packages = unpack(wheel, tmp_path)
    shop = make_busy_tree(tmp_path.resolve() / "shop")
    session = Watched(tmp_path / "home", shop)
    for name, command in (("named", "rm named"), ("hidden", "./tidy.sh")):
        (shop / name).write_text(f"only copy of {name}")
        call = {"session_id": "1a2b3c4d", "cwd": str(shop), "tool_name": "Bash", "tool_use_id": name}
        given = json.dumps(call | {"tool_input": {"command": command}}).encode()
        for moment in ("PreToolUse", "PostToolUse"):
            words = [moment, "--agent", "claude", "--home", session.home.data_dir]
            hook = [sys.executable, "-S", "-c", UNHURRIED_SINCE_0_4_0, *words]
            subprocess.run(hook, input=given, env={"HOME": str(tmp_path)}, cwd=packages, check=True)
            (shop / name).unlink(missing_ok=True)

    keep_budget_alone(session.home.undo_dir, budget_bytes, time.time_ns() // 1_000_000 + 3 * DAY_MS)

    for row in session.undo("--all"):
        assert session.undo(row["id"])["not_restored"] == []
    for name in ("named", "hidden"):
        assert (shop / name).read_text() == f"only copy of {name}"
