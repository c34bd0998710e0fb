"""The README of anthrex from top to bottom, through ``hivemesh anthrex`` on a real node; each line must give what it
promises.

Its lines with the real Claude Code and Codex are in ``test_old_terminal_lines.py``.
"""

from __future__ import annotations

import json
import shlex
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.client import call
from tests.fakes.agents import needs
from tests.fakes.anthrex_files import EDITS, write_files
from tests.fakes.screens import Terminal
from tests.process.jobs import PLANNER, REVIEWER, WRITER, Fleet, done, letter, open_job_fleet, verdict
from tests.process.nodes import NEAR_S, git, until
from tests.process.terminals import picture, power_off, row_of
from tests.process.tui import Window, open_window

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

    def gate(self, job: str, kind: str, after: int = -1) -> Any:
        """Wait for a gate of a later version than ``after``."""
        try:
            return until(
                f"the gate {kind}",
                lambda: (
                    (gate := self.fleet.show(job)["gate"]) and gate["kind"] == kind and gate["version"] > after and gate
                ),
                AGENTS_S,
            )
        except AssertionError as missing:
            raise AssertionError(f"{missing}\n{self.run(f'run status {job} --log').out}") from None

    def steps(self, job: str) -> dict[str, str]:
        return {step["step"]: step["state"] for step in self.fleet.show(job)["steps"]}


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
    user.run(f"run rethink {job} --note 'think of bursts'")
    until("both think again", lambda: len(fleet.prompts("You explore a goal", "think of bursts")) == 2, AGENTS_S)
    version = user.gate(job, "brainstorm", first["version"])["version"]
    user.run(f"run approve {job} --gate brainstorm --version {first['version']}", code=5)
    user.run(f"run approve {job} --gate brainstorm --version {version}")
    first = user.gate(job, "spec")
    user.run(f"run changes {job} --gate plan --note shorter", code=5)
    user.run(f"run changes {job} --gate spec --note 'name the minute'")
    until("its writer has the note", lambda: fleet.prompts("You write a specification", "name the minute"), AGENTS_S)
    user.gate(job, "spec", first["version"])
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
    amended = letter("document.md", "- R1: the 6th try is refused\n- R2: there is a fourth")
    required = 'requirement = [{ id = "R2", text = "there is a fourth" }]\n'
    fleet.on(PLANNER, "and a fourth").play(
        amended, letter("plan.toml", HEAD + required + task("four", more='covers = ["R2"]'))
    )
    assert "job revise more" in user.run(f"run promote {job}", code=5).err
    user.run(f"run iterate {job} 'and a fourth'")
    for kind in ("spec", "plan"):
        user.gate(job, kind)
        user.run(f"run approve {job} --gate {kind}")
    fleet.wait(job, "ready")
    user.run(f"run accept {job} --yes --base {git(fleet.home, user.top, 'rev-parse', 'HEAD^').strip()}", code=5)
    user.run(f"run accept {job} --yes --base {git(fleet.home, user.top, 'rev-parse', '--short', 'HEAD').strip()}")
    planned, specified = (
        git(fleet.home, user.top, "show", f"HEAD:{path}")
        for path in git(fleet.home, user.top, "ls-files", "docs/anthrex").split()
    )
    assert ("R2: there is a fourth" in specified, "WRITE four.txt" in planned) == (True, True)
    assert [git(fleet.home, user.top, "show", f"HEAD:{name}.txt").strip() for name in ("one", "three", "four")] == [
        "amended",
        "hello",
        "hello",
    ]
    assert "claude" in user.run("run stats --by agent").out

    fleet.on(PLANNER, "the next goal").play(letter("plan.toml", HEAD + task("five")))
    following = user.run(f"run start --goal 'the next goal' --continue {job} --design off").out.strip()
    fleet.wait(following, "ready")
    assert fleet.prompts(PLANNER, "the next goal")[0].is_continued
    assert user.ask(f"run discard {following} --reason 'not needed' --confirm {following}")["state"] == "discarded"
    assert not (user.top / "five.txt").exists()


def test_a_run_is_held_told_edited_and_cancelled(user: User) -> None:
    fleet, file = user.fleet, user.fleet.home.user / "steer.toml"
    file.write_text(
        f'goal = "g"\n{HEAD}[profile]\ncheck = "true"\n'
        + task("one", "HOLD one\\n")
        + task("two", "HOLD two\\n")
        + task("late", more='deps = ["one"]')
    )
    user.run("hold on")
    try:
        assert "fleet release" in user.run(f"run start --plan {file} --yes", code=5).err
    finally:
        user.run("hold off")
    job = user.run(f"run start --plan {file} --yes").out.strip()
    until("both work", lambda: {"one", "two"} <= fleet.holding, AGENTS_S)
    assert "sent to one, two" in user.run(f"run message {job} running mind the cache").out
    assert "sent to one, two, late" in user.run(f"run message {job} --kind change stage:1 look again").out
    assert "no step 'x'" in user.run(f"run message {job} one,x unsent", code=2).err
    file.write_text(
        '[[edit]]\nop = "split_task"\ntask_id = "late"\n'
        + (task("x") + task("y")).replace("[[task]]", "[[edit.into]]")
        + '[[edit]]\nop = "cancel_task"\ntask_id = "two"\n'
    )
    user.run(f"run edit {job} --file {file}")
    fleet.release("one")
    until(
        "the rest is merged",
        lambda: (
            [user.steps(job)[name] for name in ("one", "x", "y", "two", "late")] == ["done"] * 3 + ["cancelled"] * 2
        ),
        AGENTS_S,
    )
    told = "".join(turn.text for turn in fleet.prompts("Your step: one"))
    assert ("mind the cache" in told, "look again" in told, "unsent" in told) == (True, True, False)
    fleet.release("two")
    user.run(f"run discard {job}")


def test_a_worker_is_made_to_wait_and_gets_the_newest_work(user: User) -> None:
    fleet, file = user.fleet, user.fleet.home.user / "wait.toml"
    file.write_text(task("slow", "HOLD slow\\n") + task("fast", "HOLD fast\\n"))
    job = user.run(f"run start --plan {file} --yes").out.strip()
    until("both work", lambda: {"slow", "fast"} <= fleet.holding, AGENTS_S)
    user.run(f"run message {job} --kind stop_and_wait slow the other goes first")
    fleet.release("slow")
    fleet.release("fast")
    assert "paused: slow" in fleet.wait(job, "held")["reason"]
    assert (user.steps(job), len(fleet.prompts("Your step: slow"))) == ({"slow": "ready", "fast": "done"}, 1)
    fleet.on(WRITER, "use the other").play("DO cat fast.txt >> slow.txt\n" + done())
    user.run(f"run refresh {job} slow")
    user.run(f"run message {job} --kind change slow use the other")
    fleet.wait(job, "ready")
    assert "the other goes first" in fleet.prompts(WRITER, "use the other")[0].text
    user.run(f"run accept {job}")
    assert (user.top / "slow.txt").read_text() == "hello\nhello\n"


def test_a_run_is_rejected_retried_overridden_paused_finished_and_cancelled(user: User) -> None:
    fleet, file, edits = user.fleet, user.fleet.home.user / "orders.toml", user.fleet.home.user / "edits.toml"

    def edit(op: str) -> None:
        edits.write_text(f'[[edit]]\nop = "{op}"\n')
        user.run(f"run edit {job} --file {edits}")

    later = task("held", "HOLD held\\n", 'deps = ["asks", "doubted"]') + task("last", more='deps = ["held"]')
    file.write_text(f'goal = "g"\n{HEAD}[profile]\ncheck = "true"\n' + task("asks") + task("doubted") + later)
    job = fleet.home.run(
        "anthrex", "run", "start", "--plan", file.name, "--dir", str(user.top), cwd=file.parent
    ).out.strip()
    user.gate(job, "plan")
    assert (user.ask(f"run reject {job} --confirm {job}")["state"], fleet.prompts(WRITER)) == ("cancelled", [])

    fleet.on(WRITER, "Your step: asks").play(
        letter("done.json", {"blocked": "question", "text": "which port?"}), "WRITE asks.txt hello\n" + done()
    )
    fleet.on(REVIEWER, "step doubted:").play(verdict("changes", "not like this"))
    job = user.run(f"run start --plan {file} --yes").out.strip()
    until("both have stopped", lambda: list(user.steps(job).values())[:2] == ["needs_human"] * 2, AGENTS_S)
    user.run(f"run resume {job}", code=5)
    user.run(f"run retry {job} asks")
    until("it is merged", lambda: user.steps(job)["asks"] == "done", AGENTS_S)
    edit("pause")
    user.run(f"run override {job} doubted --reason 'it is fine'")
    until("the next step could start", lambda: user.steps(job)["held"] == "ready", AGENTS_S)
    assert (user.ask(f"run status {job}")["state"], fleet.prompts("Your step: held")) == ("held", [])
    user.run(f"run resume {job}")
    until("it works", lambda: "held" in fleet.holding, AGENTS_S)
    edit("finish")
    fleet.release("held")
    fleet.wait(job, "ready")
    assert user.steps(job) == {"asks": "done", "doubted": "done", "held": "done", "last": "cancelled"}
    assert "it is fine" in user.run(f"run status {job} --log").out
    user.run(f"run discard {job}")

    file.write_text(f'goal = "g"\n{HEAD}[profile]\ncheck = "true"\n' + task("ever", "HOLD ever\\n"))
    job = user.run(f"run start --plan {file} --yes").out.strip()
    until("it works", lambda: "ever" in fleet.holding, AGENTS_S)
    assert user.ask(f"run cancel {job}")["state"] == "cancelled"
    until("its task has ended", lambda: [one["state"] for one in fleet.tasks(job)] == ["cancelled"], AGENTS_S)
    fleet.release("ever")


def test_a_small_goal_takes_the_fast_path_and_is_promoted(user: User) -> None:
    fleet = user.fleet
    user.run("profile edit check ./check.sh --yes")
    fleet.on("You size a goal").play(letter("document.md", "small"))
    fleet.on(PLANNER).play(
        letter("plan.toml", HEAD + task("tiny", "HOLD tiny\\n", 'size = "S"')),
        letter("plan.toml", HEAD + task("rest", more='deps = ["tiny"]')),
    )
    job = user.run("run start --goal 'a small thing'").out.strip()
    until("it works without a gate", lambda: "tiny" in fleet.holding, AGENTS_S)
    user.run(f"run promote {job} --orchestrator codex")
    user.gate(job, "plan")
    user.run(f"run approve {job}")
    fleet.release("tiny")
    assert (fleet.wait(job, "ready")["lead"]["agent"], user.steps(job)) == ("codex", {"tiny": "done", "rest": "done"})
    user.run(f"run discard {job}")


def test_profile_models_and_lessons_are_imported_and_reviewed(user: User) -> None:
    node = user.fleet.home
    (config := node.user / "old.toml").touch()
    folder = write_files(config, node.user / "old", user.top)
    config.write_text('[orchestrator.profile]\nprotected = ["deploy/**"]\n')
    (folder / "profile.meta.json").unlink()
    environ = {"ANTHREX_CONFIG": str(config), "ANTHREX_DATA_DIR": str(node.user / "old")}

    def imported(*words: str, cwd: Path = user.top) -> dict[str, str]:
        return {
            item["origin"].split()[-1]: item["state"]
            for item in node.ask("self", "import", "anthrex", *words, cwd=cwd, **environ)["items"]
        }

    def profile() -> dict[str, Any]:
        return {row["key"]: row["used"] for row in user.ask("profile show")["keys"]}

    assert imported("--yes", cwd=node.user) == {folder.name: "skipped"}
    assert (
        imported("--yes").items()
        >= {"check": "off", "env": "off", "source": "added", "models.reviewer": "added", "setup": "off"}.items()
    )
    assert (
        profile().items()
        >= {"check": "", "source": ["src/**", "lib/{a,b}/**"], "protected": ["schema.sql", "deploy/**"]}.items()
    )
    with Terminal(
        ["sh", "-c", 'cd "$0" && exec "$@"', str(user.top), *node.words("self", "import", "anthrex", "--unapproved")],
        node.environ | environ,
        columns=80,
    ) as terminal:
        terminal.until("Take this profile over?", NEAR_S)
        terminal.say("y\n" * 5)
        assert terminal.end(NEAR_S) == 0
    assert set(imported("--unapproved", "--dry-run").values()) == {"present", "skipped"}
    assert profile()["setup"] == "make deps"
    user.run("profile edit setup --unset")
    assert (user.ask("profile status")["state"], profile()["check"]) == ("ready", "test -f a.txt")
    assert [row["model"] for row in node.ask("job", "models", cwd=user.top) if row["from"] == "profile"] == [
        "codex:gpt-6-sol"
    ]
    user.run("profile edit env.MODE fast")
    user.run("profile edit source --unset")
    user.run("profile edit delivery.remote upstream")
    assert "no remote upstream" in user.run("run start --goal g --delivery pr", code=5).err
    user.run("profile edit check false --yes", code=1)
    assert (
        profile().items() >= {"env": {"BUILD": "./out", "MODE": "fast"}, "source": [], "check": "test -f a.txt"}.items()
    )
    user.run("profile edit env --unset")
    node.run("job", "models", "reset", "reviewer", "--repo", cwd=user.top)
    user.fleet.run('[[task]]\nname = "a"\nprompt = "WRITE a.txt b"\nowns = ["a.txt"]\n', cwd=user.top)
    assert "Run make gen first" in user.fleet.prompts(WRITER)[0].text

    def lessons() -> dict[str, Any]:
        return {row["text"][:3]: row for row in user.ask("lessons list --all") if row["category"] == "lesson"}

    assert (lessons().keys(), lessons()["Run"]["files"]) == ({"Run", "Not"}, ["a.txt"])
    user.run(f"lessons forget {lessons()['Not']['lesson'][:6]} --yes")
    user.run(f"lessons reject {lessons()['Run']['lesson'][:6]} --yes")
    with user.screen() as window:
        window.shows("Ctrl-b ?")
        after_prefix(window, "P")
        window.shows("test -f a.txt")
        window.keys("Tab")
        window.shows("No lessons yet")
        window.keys(".", "show all", "Enter")
        window.shows("muted", "told 1 time")
        window.keys("y", "Enter")
        window.shows("accepted on this machine")
        assert lessons()["Run"]["state"] != "muted"
        window.keys("/", "nothing-has-this", "Enter")
        window.shows("Nothing matches")
        window.keys("/", "C-u", "Enter", "Tab")
        window.shows("◉ (root)", "a.txt", "┨ • Run make gen")
        window.keys("-", "Left")
        window.shows("┨ a.txt ┠", "┤ • Run make …")
        window.keys("Right", "Enter")
        window.shows("told 1 time")
        window.keys("Escape")
        window.shows("Tab graph")
        window.keys(".", "show all", "Enter")
        window.shows("told 1 time")
        window.keys("n", "Enter")
        until("it is rejected", lambda: lessons()["Run"]["state"] == "muted")
        window.keys("x")
        window.shows('forget "Run make gen')
        window.keys("y")
        window.shows("forgotten")
        assert not lessons()
        window.keys("Escape")
        window.shows("How work is checked")


def test_checks_see_the_named_variables_of_the_daemon_and_no_log_does(user: User) -> None:
    node, value = user.fleet.home, "plain-words-of-the-registry"
    for key, text in (("listen", "127.0.0.1:0"), ("discovery", "off"), ("api.listen", "off")):
        node.run("config", "set", key, text)
    node.end()
    user.run("daemon status", code=3)
    started = user.run(
        "daemon start",
        ANTHREX_GIT="off",
        ANTHREX_LOG="debug",
        ANTHREX_CHECK_ENV_PASS="NODE_AUTH_TOKEN,LD_BIND_NOW",
        NODE_AUTH_TOKEN=value,
        GH_TOKEN="other",
    )
    try:
        assert "up -d --no-git --log-level debug" in started.err
        assert "cannot pass LD_BIND_NOW" in started.err
        assert "runs already" in user.run("daemon start").err
        terminal = user.run("new --runtime shell").out.strip()
        assert until("it is listed", lambda: row_of(node, terminal))["git"] is None
        check = 'echo "<$NODE_AUTH_TOKEN|$GH_TOKEN|${#NODE_AUTH_TOKEN}>"; false'
        job = user.fleet.run(
            json.dumps({"tasks": [{"name": "a", "run": 'echo "<$NODE_AUTH_TOKEN>" > a.txt', "verify": check}]}),
            cwd=user.top,
        )
        assert f"<***||{len(value)}>" in user.run(f"run status {job['job']}").out
        assert "+<>" in node.run("job", "diff", f"{job['job']}/a").out
        user.run(f"run discard {job['job']}")
    finally:
        user.run("daemon stop --yes")
        node.up()
    assert [path for path in node.home.rglob("*") if path.is_file() and value.encode() in path.read_bytes()] == []


def test_the_variables_choose_a_daemon_and_its_settings(user: User, tmp_path: Path) -> None:
    node = user.fleet.home
    (config := tmp_path / "config.toml").write_text(
        'prefix = "C-a"\nwrong = 1\n[models.reviewer]\nmodel = "codex:other"\n'
    )
    socket = {"ANTHREX_SOCKET": str(tmp_path / "run" / "daemon.sock")}
    places = socket | {"ANTHREX_DATA_DIR": str(tmp_path / "data"), "ANTHREX_CONFIG": str(config)}
    words = [word for word in node.words("anthrex") if word not in ("--home", str(node.home))]

    def run(line: str, variables: dict[str, str], code: int = 0) -> Any:
        ran = subprocess.run(
            [*words, *line.split()],
            env=node.environ | {"HIVEMESH_HOME": str(node.home)} | variables,
            capture_output=True,
            text=True,
            timeout=AGENTS_S,
            check=False,
        )
        assert ran.returncode == code, ran.stderr
        return ran

    run("daemon stop --yes", socket, 3)
    try:
        assert "without effect in ANTHREX_CONFIG: wrong" in run("daemon start", places).stderr
        found = json.loads(run("daemon status --json", socket).stdout)
        assert found["node"]["id"] != user.ask("daemon status")["node"]["id"]
        assert [one.partition(":")[0] for one in found["listen"]] == ["127.0.0.1"]
        rows: Any = call(find_home(str(tmp_path / "data" / "hivemesh"), {}), "models.show", {"cwd": str(user.top)})
        assert next(row["model"] for row in rows if row["role"] == "reviewer") == "codex:other"
        with open_window(
            node, ["env", *(f"{name}={text}" for name, text in places.items()), *words], (100, 30), user.top
        ) as window:
            window.shows("Ctrl-a ?")
    finally:
        run("daemon stop --yes", places)
    run("daemon status", socket, 3)
    user.run("daemon status")
