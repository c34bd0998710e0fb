"""The lines of anthrex and claudectl for terminals, run as written: a real node, tmux, Claude Code and Codex."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import chdir
from dataclasses import dataclass
from pathlib import Path

import pytest

from node.base.home.lock import lock_holder
from node.base.home.paths import find_home
from tests.fakes.agents import Agents, needs, open_agents
from tests.fakes.commands import Ran, call_here
from tests.fakes.old_lines import WITH_TERMINALS
from tests.fakes.screens import Terminal
from tests.process.nodes import NEAR_S, Node, git, repository, until
from tests.process.terminals import ask, enter, open_terminal_network, picture, row_of, wait_for

pytestmark = needs("tmux", "claude", "codex")


@dataclass
class User:
    """Somebody with a repository, on whose machine no node was ever started by its own command."""

    node: Node
    agents: Agents
    shop: Path

    def run(self, line: str, named: str = "ID", code: int = 0) -> Ran:
        """Run a line of the table; without a node as a process, which starts one."""
        words = [named if word == "ID" else word for word in shlex.split(line)]
        if lock_holder(find_home(str(self.node.home), {})) is None:
            ran = Ran(*self.node.run(*words, cwd=self.shop, code=None))
        else:
            with chdir(self.shop):
                ran = call_here(self.node.home, *words)
        assert ran.code == code, ran
        words = WITH_TERMINALS[line].replace("ID", named).split()
        assert f" {' '.join(words)}\n" in ran.err
        return ran

    def sees(self, line: str, text: str, keys: str) -> None:
        """Run a line on a terminal until it shows a text, and leave it."""
        environ = {key: value for key, value in self.node.environ.items() if key != "TMUX"} | {"TERM": "xterm-256color"}
        with Terminal(self.node.words(*line.split()), environ, columns=80) as terminal:
            terminal.until(text, NEAR_S)
            terminal.say(keys)
            assert terminal.end(NEAR_S) == 0
            assert f" {WITH_TERMINALS[line]}" in terminal.text

    def asked_the_model(self, terminal: str, text: str) -> None:
        try:
            until(f"the model is asked {text!r}", lambda: text in json.dumps([*self.agents.models.seen], default=str))
        except AssertionError as missing:
            raise AssertionError(f"{missing}\n{picture(self.node, terminal).rstrip()}") from None


@pytest.fixture(scope="module")
def user(tmp_path_factory: pytest.TempPathFactory) -> Iterator[User]:
    with open_terminal_network(tmp_path_factory.mktemp("old-lines")) as network:
        node = network.node("laptop")
        node.home.mkdir(mode=0o700)
        (node.home / "config.toml").write_text('name = "laptop"\nlisten = "127.0.0.1:0"\ndiscovery = false\n')
        shop = repository(node)
        (shop / "backend").mkdir()
        with open_agents(node) as agents:
            node.environ |= agents.environ
            for agent in ("claude", "codex"):
                for folder in (shop, shop / "backend"):
                    agents._trust_folder(agent, folder)
            try:
                yield User(node, agents, shop)
            finally:
                node.run("down", "--terminals", "--yes", code=None)


def test_anthrex_s_words_for_a_terminal_s_life(user: User):
    node = user.node
    shell = user.run("anthrex --dir backend new --runtime shell --name sh").out.strip()
    enter(node, shell, 'echo "in ${PWD##*/}"')
    wait_for(node, shell, "in backend")
    until("it is listed", lambda: " sh" in user.run("anthrex ls").out)
    assert "shop" in user.run("anthrex tree --project .").out
    user.run("anthrex rename sh web")
    user.run("anthrex kill web")
    until("it has ended", lambda: row_of(node, shell)["status"] == "ended")
    user.run("anthrex restart web")
    until("it runs again", lambda: row_of(node, shell)["status"] != "ended")
    user.run("anthrex rm web")
    until("it is gone", lambda: not row_of(node, shell))


def test_claudectl_starts_and_resumes_a_session(user: User):
    first = user.run('claudectl --new --cwd ./backend --prompt "Add auth"').out.strip()
    user.asked_the_model(first, "Add auth")
    row = until(
        "its turn has ended",
        lambda: (row := row_of(user.node, first)).get("last_words") and row["status"] == "your_turn" and row,
    )
    assert (row["agent"], Path(row["cwd"]).name) == ("claude", "backend")
    ask(user.node, "terminal.rm", terminal=first)
    until(
        "the session has ended",
        lambda: (
            [one["status"] for one in ask(user.node, "fleet", all=True) if one["session"] == row["session"]]
            == ["ended"]
        ),
    )
    second = user.run("claudectl --resume ID --cwd ./backend", row["session"]).out.strip()
    wait_for(user.node, second, "Add auth")
    until("it is the same session", lambda: row_of(user.node, second).get("session") == row["session"])
    ask(user.node, "terminal.rm", terminal=second)


@pytest.mark.parametrize("line", ["claudectl", "anthrex"])
def test_the_bare_program_is_the_full_screen(user: User, line: str):
    if lock_holder(find_home(str(user.node.home), {})) is not None:
        user.node.run("down")
    user.sees(line, *(("Ctrl-]", "\x1dd") if line == "claudectl" else ("Ctrl-b", "\x02d")))


def test_the_quick_start_of_anthrex(user: User):
    node = user.node
    api = user.run("anthrex new --runtime claude --name api").out.strip()
    codex = user.run('anthrex new --runtime codex --worktree fix-login --prompt "fix the flaky login test"').out.strip()
    user.asked_the_model(codex, "fix the flaky login test")
    assert " api" in user.run("anthrex ls").out
    wait_for(node, api, "Claude Code")
    user.sees("anthrex attach api", "Claude", "\x02d")
    assert len(git(node, user.shop, "worktree", "list").splitlines()) == 2
    user.run("anthrex rm ID --worktree --force", codex)
    assert (
        len(git(node, user.shop, "worktree", "list").splitlines()),
        "fix-login" in git(node, user.shop, "branch"),
    ) == (1, True)

    def claude_runs() -> bool:
        return any(words.partition(" ")[0].endswith("claude") for words in user.agents.processes().values())

    assert claude_runs()
    assert "--yes" in user.run("anthrex daemon stop", code=5).err
    with Terminal(node.words("anthrex", "daemon", "stop"), node.environ, columns=80) as terminal:
        terminal.until("End them?", NEAR_S)
        terminal.say("y\n")
        assert terminal.end(NEAR_S) == 0
    until("no agent is left", lambda: not claude_runs())
