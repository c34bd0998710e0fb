"""Which deletions need a person."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest

from node.hooks import save_before_call
from tests.support.fakes.destroyed import shell
from tests.support.fakes.watched import Watched

LARGE = "seq 999 >"


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Watched:
    monkeypatch.setattr(save_before_call, "SAVE_BYTES_MAX", 1000)
    top = tmp_path.resolve() / "shop"
    top.mkdir()
    shell(top, "git init -q; echo out/ > .gitignore; git add .; git commit -qm a; mkdir out; echo a > out/small")
    shell(top, f"{LARGE} out/model")
    return Watched(tmp_path / "home", top)


@pytest.mark.parametrize(
    "line",
    [
        "git clean -fX out/small",
        "git clean -fdX",
        "git clean -fd",
        "git clean -fdx -e out",
        "git clean -fx out/small",
        "cd out && git clean -fX small",
        "git clean -fdx ':!out'",
        "git clean -fdx 'o*'",
        "rm .gitignore; git clean -fdx",
    ],
)
def test_git_clean_asks_exactly_if_git_deletes_the_large_file(agent: Watched, line: str) -> None:
    agent.run(line)
    assert bool(agent.asked) != (agent.folder / "out/model").exists()


def test_git_clean_saves_names_that_git_quotes_and_empty_folders(agent: Watched) -> None:
    files = [agent.folder / name for name in ('a"b\\', "é\n", "x y")]
    for file in files:
        file.write_text("mine")
    (agent.folder / "empty").mkdir()
    agent.undo(agent.run("git clean -qfd"))
    assert ([file.read_text() for file in files], (agent.folder / "empty").is_dir()) == (["mine"] * 3, True)


def test_scratch_space_asks_only_for_a_work_tree_of_the_project(agent: Watched) -> None:
    with tempfile.TemporaryDirectory(dir="/tmp") as folder:
        scratch = Path(folder).resolve()
        shell(agent.folder, f"git clone -q . {scratch}/clone; git worktree add -q {scratch}/linked")
        shell(scratch, f"{LARGE} clone/large; {LARGE} linked/large")
        agent.begin(f"rm -rf {scratch}/clone")
        assert agent.asked == ""
        agent.begin(f"rm -rf {scratch}/linked")
        assert "linked/large" in agent.asked


def test_on_a_full_disk_an_edit_asks_and_a_tool_s_folder_does_not(agent: Watched, monkeypatch) -> None:
    monkeypatch.setattr("node.undo.loss.FREE_BYTES_MIN", 1 << 62)
    shell(agent.folder, "echo mine >> .gitignore; mkdir node_modules; echo a > node_modules/a")
    agent.begin("git reset --hard")
    assert agent.asked == "it discards .gitignore, and no copy can be kept: the disk is nearly full."
    agent.begin("rm -rf node_modules")
    assert agent.asked == ""
