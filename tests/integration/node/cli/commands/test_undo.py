"""``hivemesh undo``, with no node running."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from mesh.base.clock import parse_rfc3339_ms
from node.cli.commands import undo
from node.undo.loss import Loss
from node.undo.save import set_aside
from tests.support.fakes.commands import PROGRAM, call_here, environ_of
from tests.support.fakes.destroyed import shell
from tests.support.fakes.watched import Watched


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / "home/identity").mkdir(parents=True)
    return tmp_path / "home"


def destroy(home: Path, top: Path, name: str, what: str = "rm") -> str:
    top.mkdir(parents=True, exist_ok=True)
    shell(top, "git init -q")
    (top / name).write_text("work")
    copy = set_aside(str(home / "undo"), Loss([str(top / name)]), what=what, by="claude 1a2b3c4d")
    (top / name).unlink()
    assert copy is not None
    return copy.id


def test_routine_copies_are_listed_only_on_request(home: Path, tmp_path: Path) -> None:
    (shop := tmp_path.resolve() / "shop").mkdir()
    shell(shop, "git init -q; echo work > a.txt")
    Watched(home, shop).begin("make")
    (shop / "a.txt").unlink()
    assert "hivemesh undo --all" in call_here(home, "undo").err
    assert json.loads(call_here(home, "undo", "--json").out) == []
    [row] = json.loads(call_here(home, "undo", "--all", "--json").out)
    assert (row["what"], row["routine"]) == ("before make", True)
    assert call_here(home, "undo", row["id"], "--diff").out == "--- /dev/null\n+++ b/a.txt\n@@ -0,0 +1 @@\n+work\n"
    (shop / "a.txt").write_text("\x1b[2J\n")
    shown = call_here(home, "undo", row["id"], "--diff").out
    assert (shown.startswith("--- a/a.txt"), "\x1b" in shown) == (True, False)
    assert (shop / "a.txt").read_text() == "\x1b[2J\n"
    call_here(home, "undo", row["id"], "--yes")
    assert (shop / "a.txt").read_text() == "work\n"


def test_copies_are_listed_newest_first_and_come_back_by_the_start_of_their_id(home: Path, tmp_path: Path) -> None:
    assert call_here(home, "undo") == (0, "", "nothing was saved for undo on this machine\n")
    shop = tmp_path.resolve() / "shop"
    older, newer = destroy(home, shop, "a.txt"), destroy(home, shop, "b\x1b[2J.txt", "rm \x1b[2J")

    listed = json.loads(call_here(home, "undo", "--json").out)
    assert [row["id"] for row in listed] == [newer, older]
    at_ms, expires_ms = (parse_rfc3339_ms(listed[1].pop(name)) or 0 for name in ("at", "expires_at"))
    assert expires_ms - at_ms == 14 * 86_400_000
    assert listed[1] == {
        "id": older,
        "what": "rm",
        "project": "shop",
        "path": str(shop),
        "files": ["a.txt"],
        "files_count": 1,
        "routine": False,
        "changed": None,
        "destroyed": None,
        "left_out": [],
        "by": "claude 1a2b3c4d",
    }
    assert "\x1b" not in call_here(home, "undo", "-v").out + call_here(home, "undo", newer).out

    (shop / "a.txt").write_text("later")
    refused = call_here(home, "undo", older)
    assert (refused.code, "add --yes" in refused.err, (shop / "a.txt").read_text()) == (5, True, "later")
    back = call_here(home, "undo", older[:6].upper(), "--yes")
    replaced = json.loads(call_here(home, "undo", "--json").out)[0]["id"]
    assert back == (
        0,
        f"put back in {shop}:\n  a.txt\n",
        "the whole copy may replace later work in:\n  a.txt\n"
        f"what was there is saved (1 file); to get it back: hivemesh undo {replaced}\n",
    )
    assert (shop / "a.txt").read_text() == "work"
    assert json.loads(call_here(home, "undo", replaced, "--json").out)["files"] == ["a.txt"]
    assert (shop / "a.txt").read_text() == "later"


@pytest.mark.parametrize("typed", ["unothere", "", "u" * (undo.ID_CHARS_MIN - 1), "../gate"])
def test_an_unknown_id_is_a_usage_error(home: Path, tmp_path: Path, typed: str) -> None:
    destroy(home, tmp_path / "shop", "a.txt")
    ran = call_here(home, "undo", typed)

    assert ran.code == 2
    assert "to list them: hivemesh undo" in ran.err


def test_an_agent_lists_only_its_repository_and_puts_nothing_back(home: Path, tmp_path: Path) -> None:
    own, other = tmp_path / "acme/docs", tmp_path / "globex/docs"
    own_id, _ = destroy(home, own, "a.txt"), destroy(home, other, "salaries.txt")

    def as_agent(*words: str) -> subprocess.CompletedProcess[str]:
        script = '(cd "$0" && exec env CLAUDECODE=1 "$@"); exit $?'
        return subprocess.run(
            ["sh", "-c", script, other, *PROGRAM, *words],
            cwd=own,
            env=environ_of(home),
            capture_output=True,
            text=True,
            check=False,
        )

    assert [row["id"] for row in json.loads(as_agent("undo", "--json").stdout)] == [own_id]
    refused = as_agent("undo", own_id)
    assert (refused.returncode, "called from within an agent's session" in refused.stderr) == (5, True)
    assert not (own / "a.txt").exists()
