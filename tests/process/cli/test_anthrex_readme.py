"""The quick start, the keys and the orchestrator of anthrex, through ``hivemesh anthrex`` on a real node."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from tests.process.jobs import PLANNER, WRITER, Fleet, letter, open_job_fleet
from tests.process.nodes import git, until
from tests.process.terminals import picture, power_off, row_of
from tests.process.tui import Window, open_window
from tests.support.fakes.agents import needs
from tests.support.fakes.anthrex_files import EDITS

pytestmark = needs("tmux")
AGENTS_S = 180
HEAD = 'decided = ["per account"]\nout_of_scope = ["captcha"]\n'


def task(name: str, brief: str = "", more: str = "") -> str:
    return (
        f'[[task]]\nid = "{name}"\nowns = ["{name}.txt"]\nbrief = "{brief}WRITE {name}.txt hello"\ntest = "check"\n'
        f"{more}\n"
    )


@dataclass
class User:
    """Somebody with the alias, in a repository of this test's own."""

    fleet: Fleet
    top: Path

    def run(self, line: str, code: int = 0, **environ: str) -> Any:
        return self.fleet.home.run("anthrex", *shlex.split(line), cwd=self.top, code=code, **environ)

    def ask(self, line: str) -> Any:
        return json.loads(self.run(f"{line} --json").out)

    def screen(self, line: str = "") -> Any:
        return open_window(self.fleet.home, self.fleet.home.words("anthrex", *line.split()), (100, 30), self.top)

    def gate(self, job: str, kind: str) -> Any:
        """Wait for a gate."""
        try:
            return until(
                f"the gate {kind}",
                lambda: (gate := self.fleet.show(job)["gate"]) and gate["kind"] == kind and gate,
                AGENTS_S,
            )
        except AssertionError as missing:
            raise AssertionError(f"{missing}\n{self.run(f'run status {job} --log').out}") from None


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_job_fleet(tmp_path_factory.mktemp("readme"), settings='hive.distil = "off"') as opened:
        try:
            yield opened
        finally:
            opened.home.run("down", "--terminals", "--yes", code=None)
            power_off(opened.home)


@pytest.fixture
def user(fleet: Fleet, request: pytest.FixtureRequest) -> User:
    fleet.forget()
    name = request.node.name[-24:].strip("_")
    return User(fleet, fleet.repository(name, {"check.sh": f"#!/bin/sh\n# {name}\ntest -f a.txt\n"}))


def after_prefix(window: Window, *keys: str) -> None:
    window.keys("C-b", *keys)


def hides(window: Window, text: str) -> None:
    until(f"{text!r} has left the screen", lambda: text not in window.text())


def test_quick_start_and_the_keys_for_agents(user: User) -> None:
    node = user.fleet.home
    ids = {name: user.run(f"new --runtime shell --name {name}").out.strip() for name in ("api", "web")}
    for name, terminal in ids.items():
        node.run("terminal", "type", terminal, f"echo I am {name}-$((6*7))", "--enter")
    until("both are listed", lambda: {row.get("terminal") for row in user.ask("ls")} >= set(ids.values()), AGENTS_S)
    assert user.top.name in user.run("tree --project .").out
    assert node.name in user.run("daemon status").out
    with user.screen("attach api") as window:
        window.shows("I am api-42", "web")
        for key, name in (("j", "web"), ("k", "api"), ("n", "web"), ("p", "api")):
            after_prefix(window, key)
            window.shows(f"I am {name}-42")
        after_prefix(window, next(line for line in window.text().splitlines() if " web " in line).split()[0])
        window.shows("I am web-42")
        window.keys("cat -v", "Enter", "C-b", "C-b", "Enter")
        window.shows("^B")
        after_prefix(window, ",", "C-u", "front", "Enter")
        until("it is renamed", lambda: row_of(node, ids["web"])["terminal_name"] == "front")
        after_prefix(window, "s")
        hides(window, "│")
        after_prefix(window, "s")
        window.shows("│")
        width = window.text().index("│")
        after_prefix(window, ">")
        until("the list is wider", lambda: window.text().find("│") == width + 4)
        after_prefix(window, "<", "C-b", "r")
        until("the list is as before", lambda: window.text().find("│") == width)
        window.shows("I am web-42")
        after_prefix(window, "x", "y")
        until("it has ended", lambda: row_of(node, ids["web"])["status"] == "ended")
        window.shows("· front")
        after_prefix(window, "R")
        until("it runs again", lambda: row_of(node, ids["web"])["status"] != "ended")
        after_prefix(window, "c")
        window.shows("New terminal")
        window.keys("Tab", "Tab", "Tab", "y", "Tab", "fix-login", "Tab", "fix", "Enter")
        until("the branch has a work tree", lambda: "[fix-login]" in git(node, user.top, "worktree", "list"))
        window.shows(" fix   fix-login ")  # The bar names it once it is open; until then leaving asks first.
        after_prefix(window, "d")
        window.ends(0)
    assert "I am api-42" in picture(node, ids["api"])
    user.run("rm fix --worktree")
    assert (
        len(git(node, user.top, "worktree", "list").splitlines()),
        "fix-login" in git(node, user.top, "branch"),
    ) == (1, True)
    user.run("rm api")
    user.run("rm front")


def test_the_keys_of_the_tree_and_the_pages(user: User) -> None:
    node = user.fleet.home
    terminal = user.run("new --runtime shell --name leaf").out.strip()
    with user.screen("attach leaf") as window:
        window.shows(" leaf ", "$" if node.user.stat().st_uid else "#")
        after_prefix(window, "t")
        window.shows(" fleet ", "machine ")
        window.keys("h", "Space")
        window.shows("1 folded away")
        window.keys("l", "l", "i")
        hides(window, "machine ")
        window.keys("i")
        window.shows("machine ")
        window.keys("/", "nothing-has-this", "Enter")
        hides(window, " leaf ")
        window.keys(".", "everything again", "Enter")
        window.shows(" leaf ")
        for keys, *texts in (
            (["C-b", "a"], "Inbox"),
            (["C-b", "P"], "How work is checked", "Tab lessons"),
            (["C-b", "S"], "Tab group"),
            ([".", "models", "Enter"], "reviewer", "writer.small"),
            (["C-b", "?"], "In a terminal, press Ctrl-b first"),
        ):
            window.keys(*keys)
            window.shows(*texts)
        window.keys("q")
        after_prefix(window, ".", "hold", "Enter", "y")
        window.shows("HELD")
        assert user.ask("hold status")["held"]
        after_prefix(window, ".", "hold", "Enter", "y")
        hides(window, "HELD")
        after_prefix(window, "Q")
        window.shows("End 1 terminal")
        window.keys("y")
        until("every terminal has ended", lambda: row_of(node, terminal).get("status") in ("ended", None))


def test_a_goal_from_the_form_keeps_its_draft_and_attach_opens_its_page(user: User) -> None:
    user.run("profile edit check ./check.sh --yes")
    user.fleet.on(PLANNER).play(letter("plan.toml", HEAD + task("one") + task("two")))
    with user.screen() as window:
        window.shows("Ctrl-b ?")
        after_prefix(window, "g", "add rate limiting", "C-c")
        after_prefix(window, "g", " to the login", "Enter", "not by address")
        window.shows("add rate limiting to the login", "   not by address")
        window.keys("Tab", "C-u", str(user.top), "C-s")
        window.shows("per account", "captcha")
        after_prefix(window, "T")
        window.shows("Jobs", "◆ add rate limiting", "○ two")
        window.click("… ├─┬")  # The job, with its two steps; its request has the same name.
        window.shows("needs you", "0/2")
        window.keys(".")
        window.shows("Open the job")
        window.keys("Enter")
        window.shows("y approve")
        after_prefix(window, "T", "l", "j", "Enter")
        window.shows("▌○ two")
    job = user.ask("run status")[0]
    assert (job["text"], job["project"]) == ("add rate limiting to the login\nnot by address", user.top.name)
    with open_window(user.fleet.home, user.fleet.home.words("terminal", "attach", job["job"][:8]), (100, 50)) as window:
        window.shows("per account")
        window.keys("n", "Enter")
        until("it is rejected", lambda: not user.fleet.show(job["job"])["gate"])


def test_the_orchestrator_from_the_first_goal_to_the_next(user: User) -> None:
    fleet, covers = user.fleet, 'covers = ["R1"]'
    fleet.on("You explore a goal").play(letter("document.md", "a draft"))
    fleet.on("You compare drafts").play(letter("document.md", "Agreed: a counter"))
    fleet.on("You write a specification").play(letter("document.md", "- R1: the 6th try is refused"))
    fleet.on("You read a design").play(letter("verdict.json", {"verdict": "approve"}))
    required = 'requirement = [{ id = "R1", text = "the 6th try is refused" }]\n'
    fleet.on(PLANNER).play(letter("plan.toml", HEAD + required + task("one", more=covers)))
    fleet.on("You size a goal").play(letter("document.md", "large"))
    fleet.home.run("config", "set", "jobs.docs_dir", "docs/anthrex")
    assert user.run('run start --goal "add rate limiting"', code=3).out == ""
    job = user.ask("run status")[0]["job"]
    until("a profile is proposed", lambda: user.ask("profile status")["state"] == "proposed", AGENTS_S)
    assert "./check.sh" in user.run("profile show --proposed").out
    user.run("profile confirm --yes")

    first = user.gate(job, "brainstorm")
    assert "Agreed: a counter" in user.run(f"run show {job} --doc brainstorm").out
    user.run(f"run approve {job} --gate brainstorm --version {first['version'] + 1}", code=5)
    user.run(f"run approve {job} --gate brainstorm --version {first['version']}")

    user.gate(job, "spec")
    (file := fleet.home.user / "spec.md").write_text("- R1: the 6th try is refused\n\nWithin a minute.\n")
    user.run(f"run edit-doc {job} --gate spec --file {file}")
    assert user.run(f"run show {job} --doc spec --findings").out.endswith("Within a minute.\n\nFindings: none\n")
    assert user.run(f"run show {job} --doc spec --version 1").out == "- R1: the 6th try is refused\n"
    assert user.run(f"run show {job} --doc spec --diff").out.endswith(
        " - R1: the 6th try is refused\n+\n+Within a minute.\n"
    )
    assert "these are kept: 1, 2" in user.run(f"run show {job} --doc spec --version 9", code=2).err
    user.run(f"run approve {job} --gate spec")
    user.gate(job, "plan")
    shown = user.run(f"run status {job}").out
    assert ("per account" in shown, "captcha" in shown, fleet.prompts(WRITER)) == (True, True, [])

    file.with_suffix(".toml").write_text(EDITS)
    user.run(f"run edit {job} --file {file.with_suffix('.toml')}")
    user.run(f"run approve {job}")
    fleet.wait(job, "ready")
    assert not (user.top / "one.txt").exists()
    user.run(f"run accept {job} --yes --base {git(fleet.home, user.top, 'rev-parse', 'HEAD^').strip()}", code=5)
    user.run(f"run accept {job} --yes --base {git(fleet.home, user.top, 'rev-parse', '--short', 'HEAD').strip()}")
    planned, specified = (
        git(fleet.home, user.top, "show", f"HEAD:{path}")
        for path in git(fleet.home, user.top, "ls-files", "docs/anthrex").split()
    )
    assert ("Within a minute." in specified, "WRITE three.txt" in planned) == (True, True)
    assert [git(fleet.home, user.top, "show", f"HEAD:{name}.txt").strip() for name in ("one", "three")] == [
        "amended",
        "hello",
    ]
    assert "claude" in user.run("run stats --by agent").out

    fleet.on(PLANNER, "the next goal").play(letter("plan.toml", HEAD + task("five")))
    following = user.run(f"run start --goal 'the next goal' --continue {job} --design off").out.strip()
    fleet.wait(following, "ready")
    assert fleet.prompts(PLANNER, "the next goal")[0].is_continued
    assert user.ask(f"run discard {following} --reason 'not needed' --confirm {following}")["state"] == "discarded"
    assert not (user.top / "five.txt").exists()
