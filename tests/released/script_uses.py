"""Uses of the command line as scripts have them, written so that every version can run them."""

from __future__ import annotations

import json
import subprocess
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from node.base.home.paths import find_home
from node.hooks.command import hook_argv
from tests.fakes.windows import open_window
from tests.process.nodes import NEAR_S, ROOT, Node, git, repository, until
from tests.process.prompts import reply
from tests.process.terminals import ask, row_of

ASKS = "asks"
"""In place of the exit code of a command that stopped at a question."""


@dataclass
class Script:
    """One run of one use.

    Attributes:
        packages: The folder with the code of the machine's version.
        name: A name that no other run has.
        on_terminal: A shell script on a terminal runs the commands; else they get pipes and ``--json``.
        seen: For each command, its exit code and the shape of its JSON.
    """

    node: Node
    packages: Path
    name: str
    on_terminal: bool
    seen: dict[str, dict[str, object]] = field(default_factory=dict)

    def run(self, label: str, *words: str, cwd: Path | None = None) -> None:
        if self.on_terminal:
            self.seen[label] = {"exit": self._on_terminal(words, cwd or self.node.user)}
            return
        ran = self.node.run("--json", *words, code=None, cwd=cwd)
        found = json.loads(ran.out.splitlines()[-1])
        self.seen[label] = {"exit": ran.code, "json": _shape(found)}

    def _on_terminal(self, words: tuple[str, ...], cwd: Path) -> int | str:
        with open_window(
            ["sh", "-c", '"$@"; exit $?', "sh", *self.node.words(*words)], self.node.environ, cwd
        ) as window:
            end_s = time.monotonic() + NEAR_S
            while window.process.poll() is None:
                assert time.monotonic() < end_s, window.shown
                window.read()
                if window.shown.lower().endswith(b"[y/n] "):
                    window.end("\x03")
                    return ASKS
            return window.process.returncode

    def project(self, name: str = "") -> Path:
        top = repository(self.node, name or self.name)
        (top / "README.md").write_text("# Shop\n\n## Prices\n\nPrices are whole cents, rounded half up.\n")
        git(self.node, top, "add", "-A")
        git(self.node, top, "commit", "-qm", "two")
        return top


def _shape(value: Any) -> object:
    """Replace the values that differ from run to run by their types; of a list the first item stands for all."""
    if isinstance(value, dict):
        fixed = ("kind", "state", "exit_code", "scopes")
        return {name: one if name in fixed else _shape(one) for name, one in value.items() if one not in (None, [])}
    if isinstance(value, list):
        return {"first": _shape(value[0])} if value else {}
    return "number" if type(value) in (int, float) else type(value).__name__


def first_run(script: Script) -> object:
    top = script.project()
    script.run("run", "run", "mini", "--", "sh", "-c", "cp a.txt b.txt; exit 3", cwd=top)
    for task in ask(script.node, "tasks", all=True):
        if task["project"] == script.name:
            script.run("wait", "wait", task["task"][:8])
            script.run("apply", "apply", task["task"], "--yes", cwd=top)
    return (top / "b.txt").exists()


def mistakes(script: Script) -> None:
    script.run("wait", "wait", "nothing")
    script.run("cancel", "cancel", "zzzz")


def grant(script: Script, words: tuple[str, ...] = ("access", "grant")) -> object:
    script.run("index", "query", "index", str(script.project()))
    script.run("grant", *words, script.name)
    return [row["scopes"] for row in script.node.ask("access", "list") if row["project"] == script.name]


def former_name(script: Script) -> None:
    script.node.run("query", "index", str(script.project(f"{script.name}-café")))
    script.run("ask", "query", "ask", f"{script.name}-caf", "How are prices rounded?")


def forget(script: Script, words: tuple[str, ...] = ("hive", "forget")) -> object:
    lesson = script.node.ask("hive", "learn", f"Use tabs in {script.name}.", "--project", "shop")["lesson"]
    script.run("forget", *words, lesson)
    return lesson in json.dumps(ask(script.node, "hive.lessons"))


def clear_imported(script: Script) -> None:
    script.run("clear", "hive", "import", "--clear")


def discard(script: Script) -> object:
    top, plan = script.project(), script.node.user / "tasks.toml"
    plan.write_text('[[task]]\nname = "one"\nrun = "touch one"\n')
    job = script.node.ask("job", "run", str(plan), "--detach", "--yes", cwd=top)["job"]
    script.run("wait", "wait", job[:12])
    script.run("discard", "job", "discard", job)
    return ask(script.node, "job.show", job=job)["state"]


def worktree(script: Script, words: tuple[str, ...] = ("new",)) -> object:
    """Ask for a branch that one remote has, that two have, and that was not fetched."""
    node, top = script.node, script.project()
    for remote in ("origin", "fork"):
        git(node, top, "remote", "add", remote, str(top))
    for ref in ("origin/docs", "origin/both", "fork/both"):
        git(node, top, "update-ref", f"refs/remotes/{ref}", "HEAD~")
    for label, branch in (("one", "docs"), ("two", "both"), ("unfetched", "origin/x")):
        script.run(label, *words, "--agent", "shell", "--worktree", branch, cwd=top)
    return git(node, top, "for-each-ref", "--format=%(refname) %(subject) %(upstream)", "refs/heads")


def answer(script: Script, words: tuple[str, ...] = ("answer",)) -> object:
    node, session = script.node, str(uuid.uuid4())
    question = {"question": "How many?", "options": [{"label": "Few"}, {"label": "Many"}]}
    event = {"session_id": session, "cwd": str(node.user), "hook_event_name": "PermissionRequest"}
    event |= {"tool_name": "AskUserQuestion", "tool_input": {"questions": [question]}}
    (file := node.user / "event.json").write_text(json.dumps(event))
    argv = hook_argv(find_home(str(node.home), {}), "claude", "PermissionRequest")
    argv = [word.replace(f"{ROOT}/node/", f"{script.packages}/node/") for word in argv]
    with file.open() as stdin:
        environ = {"HOME": str(node.user), "CLAUDE_CODE_ENTRYPOINT": "cli"}
        node.network.begun.append(hook := subprocess.Popen(argv, env=environ, stdin=stdin, stdout=subprocess.PIPE))
    (item,) = until("it asks", lambda: [one for one in ask(node, "inbox") if one["session"] == session])
    script.run("answer", *words, item["id"], "2")
    return reply(hook)["updatedInput"]["answers"]["How many?"]


def wait_killed(script: Script, agent: str) -> None:
    node = script.node
    terminal = ask(node, "terminal.new", cwd=str(node.user), agent=agent, name=script.name)["terminal"]
    script.run("kill", "kill", script.name)
    until("it has ended", lambda: row_of(node, terminal)["status"] == "ended")
    script.run("name", "wait", script.name)
    script.run("id", "wait", terminal[:8])


def stale_link(script: Script) -> object:
    """Share an index whose project has moved on, and rebuild it from another branch."""
    node = script.node
    top = script.project()
    script.run("index", "share", "index", "build", str(top))
    git(node, top, "checkout", "-qb", "next")
    git(node, top, "commit", "-qm", "three", "--allow-empty")
    script.run("add", "share", "add", "--outsider", script.name)
    script.run("rebuild", "share", "index", "build", str(top))
    script.run("remove", "share", "remove", script.name)
    return [row["state"] for row in node.ask("access", "list") if row["project"] == script.name]


def fetch_output(script: Script) -> object:
    """Fetch an earlier run's file through a later run, over a newer file here."""
    top = script.project()
    (top / ".gitignore").write_text("report\n")
    script.run("write", "run", "mini", "--warm", "--", "sh", "-c", "echo there > report", cwd=top)
    script.run("later", "run", "mini", "--warm", "--", "true", cwd=top)
    (top / "report").write_text("here\n")
    newest = next(task for task in ask(script.node, "tasks", all=True) if task["project"] == script.name)
    script.run("fetch", "apply", newest["task"], "--artifact", "report", "--yes", cwd=top)
    return (top / "report").read_text()


USES: dict[str, dict[str, Callable[[Script], object]]] = {
    "0.1.0": {"first-run": first_run, "mistakes": mistakes, "grant": grant, "former-name": former_name},
    "0.2.0": {
        "forget": forget,
        "clear-imported": clear_imported,
        "discard": discard,
        "worktree": worktree,
        "answer": answer,
        "wait-shell": partial(wait_killed, agent="shell"),
        "wait-agent": partial(wait_killed, agent="claude"),
    },
    "0.3.0": {
        "share-add": partial(grant, words=("share", "add", "--outsider")),
        "lesson-remove": partial(forget, words=("lesson", "remove")),
        "terminal-new": partial(worktree, words=("terminal", "new")),
        "inbox-answer": partial(answer, words=("inbox", "answer")),
    },
    "0.5.0": {"stale-link": stale_link, "fetch-output": fetch_output},
}
"""The uses by the first version that has them. Each returns its effect."""
