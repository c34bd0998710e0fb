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
from tests.process.nodes import Node, repository, until
from tests.process.terminals import ask, open_terminal_network, picture, row_of, wait_for
from tests.support.fakes.agents import Agents, needs, open_agents
from tests.support.fakes.commands import Ran, call_here
from tests.support.fakes.old_lines import WITH_TERMINALS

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


def test_claudectl_starts_and_resumes_a_session(user: User):
    first = user.run('claudectl --new --cwd ./backend --prompt "Add auth"').out.strip()
    user.asked_the_model(first, "Add auth")
    row = until(
        "its turn has ended",
        lambda: (row := row_of(user.node, first)).get("last_words") and row["status"] == "your_turn" and row,
    )
    assert (row["agent"], Path(row["cwd"]).name) == ("claude", "backend")
    ask(user.node, "terminal.remove", terminal=first)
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
    ask(user.node, "terminal.remove", terminal=second)
