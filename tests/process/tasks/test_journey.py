"""Tests of `diff` and `apply` with real nodes, also after a crash."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.process import shapes
from tests.process.nodes import Node, git, open_network, repository, until
from tests.process.shapes import check
from tests.support.fakes.ref_stores import result_git
from tests.support.fakes.windows import open_window

TEXT = "".join(f"line {n}\n" for n in range(1, 21))


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Node, Path]]:
    """A laptop with a dirty tree, and another machine of the same person."""
    with open_network(tmp_path_factory.mktemp("results")) as network:
        laptop, mini = network.mesh("laptop", "mini")
        shop = laptop.user / "shop"
        shop.mkdir()
        git(laptop, shop, "init", "-q", "-b", "main")
        (shop / "a.txt").write_text(TEXT)
        (shop / ".gitignore").write_text("out/\n")
        git(laptop, shop, "add", "-A")
        git(laptop, shop, "commit", "-q", "-m", "one")
        (shop / "a.txt").write_text(TEXT.replace("line 20", "not committed"))
        laptop.run("task", "files", "--ignored", "no", cwd=shop)
        yield laptop, mini, shop


def test_edit_run_look_apply_and_take_back(pair: tuple[Node, Node, Path]) -> None:
    """The whole story onto a tree that is still dirty, as a person types it."""
    laptop, mini, shop = pair
    (shop / "staged.txt").write_text("staged\n")
    git(laptop, shop, "add", "staged.txt")
    before = git(laptop, shop, "status", "--porcelain")
    script = "sed 's/line 3$/LINE 3/' a.txt > b; mv b a.txt; echo n > new.txt; mkdir out; echo built > out/it; exit 3"
    ran = laptop.run(
        "run", "mini", "--artifact", "out/*", "--artifact", "none", "--", "sh", "-c", script, cwd=shop, code=3
    )
    assert "result: 2 files, 1 artifact; " in ran.err
    task = laptop.ask("task", "list")[0]
    check(task, shapes.TASK)
    assert f"artifacts are in {task['artifacts_in']}\n" in ran.err
    assert f" apply {task['task'][:12]}\n" in ran.err
    assert task["result"]["artifacts"] == ["out/it"]
    assert (Path(task["artifacts_in"]) / "out" / "it").read_text() == "built\n"
    assert "no file matches the artifact 'none'" in laptop.run("task", "show", task["task"]).out
    diff = laptop.run("diff", task["task"][:10]).out
    assert "-line 3\n+LINE 3\n" in diff
    assert "\x1b" not in diff
    assert "not committed" not in "".join(line for line in diff.splitlines() if line.startswith(("+", "-")))
    found = laptop.ask("diff", task["task"])
    assert (found["from"], found["ref"], [file["path"] for file in found["files"]]) == (
        task["tree"],
        task["result"]["ref"],
        ["a.txt", "new.txt"],
    )
    assert "applied: 2 files in " in laptop.run("apply", task["task"], cwd=laptop.user).out
    assert (shop / "a.txt").read_text() == TEXT.replace("line 20", "not committed").replace("line 3\n", "LINE 3\n")
    assert git(laptop, shop, "status", "--porcelain") == before + "?? new.txt\n"
    assert laptop.fault("apply", task["task"], code=5)["reason"] == "applied"
    assert laptop.ask("task", "show", task["task"])["applied_in"] == str(shop)
    (shop / "later.txt").write_text("later\n")
    assert laptop.ask("apply", task["task"], "--undo")["undone"] is True
    assert git(laptop, shop, "status", "--porcelain") == before + "?? later.txt\n"
    (shop / "a.txt").write_text((shop / "a.txt").read_text().replace("line 12", "mine"))
    refused = laptop.fault("apply", task["task"], code=5, cwd=shop)
    assert (refused["reason"], "--yes" in refused["hint"]) == ("needs_yes", True)
    assert laptop.ask("--yes", "apply", task["task"])["merged"] is True
    laptop.ask("apply", task["task"], "--undo")
    assert laptop.ask("task", "show", task["task"])["applied_in"] is None
    branch = laptop.ask("apply", task["task"], "--branch", "from-mini")
    assert git(laptop, shop, "rev-parse", "from-mini").strip() == branch["commit"]
    assert laptop.fault("diff", mini.ask("task", "list")[0]["task"][:5] + "zzz", code=2)["kind"] == "usage"
    assert "requested on another machine" in mini.fault("diff", task["task"], code=2)["message"]


def test_markers_are_written_only_after_a_yes(pair: tuple[Node, Node, Path]) -> None:
    laptop = pair[0]
    top = repository(laptop, "clashing")
    task = laptop.ask("--yes", "run", "mini", "--", "sh", "-c", "echo theirs > both", cwd=top)["task"]
    (top / "both").write_text("mine\n")
    for answer, code, start in (("\n", 5, "mine"), ("y\n", 1, "<<<<<<< yours")):
        with open_window(laptop.words("apply", task), laptop.environ, top) as window:
            window.wait("[y/N]")
            window.press(answer)
            assert window.end() == code
        assert (top / "both").read_text().startswith(start)


def test_it_comes_home_although_no_node_was_there_when_it_ended(pair: tuple[Node, Node, Path], tmp_path: Path) -> None:
    """Both machines' nodes are killed while the command runs; what kills them at every other moment is the crash
    matrix.
    """
    laptop, mini, shop = pair
    gate = tmp_path / "gate"
    script = (
        f"touch {gate}.runs; while ! [ -e {gate} ]; do sleep 0.05; done; head -c 3000000 /dev/urandom > big; exit 4"
    )
    task = laptop.ask("--yes", "run", "mini", "--detach", "--", "sh", "-c", script, cwd=shop)["task"]
    until("it runs", Path(f"{gate}.runs").exists)
    for node in (laptop, mini):
        node.kill()
    gate.touch()
    for node in (mini, laptop):
        node.up("--runs", "mine", listen=node.facts["listen"][0])
    over = laptop.ask("wait", task, code=4)
    assert (over["state"], over["result"]["commits"], over["result"]["files_changed"]) == ("failed", 1, 1)
    assert result_git(laptop.home, shop, task, "cat-file", "-s", "RESULT:big") == "3000000"
    assert git(laptop, shop, "fsck", "--no-dangling") == ""
