"""What a person can do in Claude Code and Codex that changes a session's id, files, folder or history.

The list follows the agents' own help. There is one machine, and nothing is set but a rule. One window of each agent
goes through all its gestures, and after each the same things are checked: see ``Desk.check``.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.fakes.agents import Agents, Terminal, needs, open_agents
from tests.fakes.offline import open_offline
from tests.process.budgets import rules
from tests.process.nodes import Node, open_network, repository
from tests.process.prompts import answer, verb

pytestmark = needs("claude", "codex", "tmux")

REPLY_TOKENS = 100
"""Output of each reply of the stand-in."""
Row = dict[str, Any]


@dataclass
class Desk:
    """One agent's window, and the session that it shows."""

    node: Node
    agents: Agents
    window: Terminal
    session: str = ""
    first: str = ""
    known: set[str] = field(default_factory=set)
    rounds: int = 0

    def rows(self) -> list[Row]:
        return [
            row for row in verb(self.node, "fleet", all=True, without_git=True) if row["agent"] == self.window.agent
        ]

    def row(self, what: str, true: Callable[[Row], Any] = bool, session: str = "") -> Row:
        def find() -> list[Row]:
            return [row for row in self.rows() if row["session"] == (session or self.session) and true(row)]

        [row] = self.window.until(what, find)
        return dict(row)

    def idle(self) -> Row:
        return self.row("it is its turn", lambda row: row["status"] == "your_turn" and not row.get("stopping"))

    def said(self) -> dict[str, bool]:
        """Map the agent's replies to whether they are marked as rewound."""
        turns = verb(self.node, "session.turns", session=self.session)
        replies = (part for turn in turns if turn["role"] != "user" for part in turn["parts"])
        return {part["text"]: "rewound" in part for part in replies if part["kind"] == "text"}

    def type(self, word: str) -> None:
        """Have a turn by the keyboard."""
        self.window.prompt(f"SAY {word}")
        self.window.wait_said(word)

    def wait_read(self, word: str) -> None:
        """Wait until the node has counted all up to a reply."""
        self.window.until("the reply is written", lambda: not word or word in self.said())

        def is_read() -> bool:
            files = verb(self.node, "session.show", session=self.session)["files"]
            present = (file for file in files if not file["gone_since"])
            return all(self.path(file["path"]).stat().st_size == file["read"] for file in present)

        def is_counted(row: Row) -> bool:
            models = verb(self.node, "session.show", session=self.session)["models"]
            return (row["tokens"]["output"] or 0) == sum(model["output"] for model in models)

        self.window.until("the transcripts are read", is_read)
        self.row("its row has what was read", is_counted)

    def path(self, shown: str) -> Path:
        return Path(shown.replace("~", str(self.node.user)))

    def choose(self, question: str, *keys: str) -> None:
        self.window.wait(question)
        if keys:
            self.window.keys(*keys)
        self.window.press_until("Enter", lambda: question not in self.window.screen())

    def take_new(self) -> None:
        """Go on with the one session that has appeared."""
        [row] = self.window.until("a new row", lambda: [one for one in self.rows() if one["session"] not in self.known])
        self.session = row["session"]
        self.known.add(self.session)

    def say(self, *steps: str) -> None:
        self.node.run("say", self.session, "\n".join(["Go on.", *steps]))

    def check(self, last_word: str, *, with_limit: bool = False) -> None:
        """A message, a rule, an answer and a stop take effect, and each reply is counted once."""
        self.rounds += 1
        name, models, window = f"{self.window.agent}{self.rounds}", self.agents.models, self.window
        self.wait_read(last_word)
        row = self.idle()
        folder, before = self.path(row["cwd"]), row["tokens"]["output"] or 0
        self.say("DO touch denied", f"ESCALATE touch allowed-{name}", f"HOLD {name}", "DO touch stopped")

        def asked() -> list[Row]:
            items = verb(self.node, "inbox")
            return [item for item in items if item["command"] == f"touch allowed-{name}" and item["mode"] == "dialog"]

        [item] = window.until("the inbox asks", asked)
        assert item["session"] == self.session
        answer(self.node, item, "allow")
        window.until("the model is asked again", lambda: name in models.holding)
        self.row("two replies are counted", lambda row: row["tokens"]["output"] == before + 2 * REPLY_TOKENS)
        stopped = self.node.run("stop", self.session)
        assert "is paused" in stopped.out + stopped.err
        models.release(name)
        self.idle()
        self.node.run("session", "resume", self.session)
        if with_limit:
            self.say(f"HOLD {name}-limit", "DO touch over")
            window.until("the model is asked", lambda: f"{name}-limit" in models.holding)
            with rules(self.node, "limit tokens=1 per=session then=pause"):
                models.release(f"{name}-limit")
                self.row("the limit has ended its turn", lambda row: row.get("cut_short") == "limit")
        made = {path.name for path in folder.iterdir()}
        assert made & {f"allowed-{name}", "denied", "stopped", "over"} == {f"allowed-{name}"}
        assert {row["session"] for row in self.rows()} == self.known


def rewind(desk: Desk) -> None:
    window = desk.window
    desk.type("abandoned")
    desk.wait_read("abandoned")
    spent = desk.idle()
    if window.agent == "claude":
        window.prompt("/rewind")
        desk.choose("Restore the code and/or conversation", "Up")
        desk.choose("Restore conversation")
    else:
        window.press_until("Escape", lambda: "Browsing transcript" in window.screen(), times=2)
        desk.choose("Browsing transcript")
    window.until("the prompt is back in its box", lambda: window.draft() == "SAY abandoned")
    window.keys("C-u")
    if window.agent == "codex":  # It has ended the session and loaded it again, and says nothing until a prompt.
        desk.row("it takes messages", lambda row: row["status"] == "your_turn" and row.get("opened"))
    desk.type("instead")
    desk.wait_read("instead")
    desk.row("all is counted", lambda row: row["tokens"]["output"] == spent["tokens"]["output"] + REPLY_TOKENS)
    said = desk.said()
    assert (said["first"], said["abandoned"], said["instead"]) == (False, True, False)
    for word in ("abandoned", "instead"):
        [hit] = [hit for hit in verb(desk.node, "session.search", text=word)["hits"] if hit["agent"] == window.agent]
        assert (hit["session"], "rewound" in hit) == (desk.session, word == "abandoned")
    assert "rewound abandoned" in desk.node.run("logs", desk.session).out


def compact_and_rename(desk: Desk) -> None:
    desk.window.prompt("/compact")
    desk.window.wait("Compacted" if desk.window.agent == "claude" else "Context compacted")
    desk.type("compacted")
    desk.wait_read("compacted")
    desk.idle()
    title = f"cart-bug-{desk.window.agent}"
    desk.window.prompt(f"/rename {title}")
    desk.type("renamed")
    desk.row("it has its name", lambda row: row["title"] == title)
    assert desk.session[:8] in desk.node.run("show", title).out


def _go_on_in_new(desk: Desk, word: str, *, is_listed_at_once: bool = True) -> Row:
    """Have a turn in the new session that the window shows; the old one has ended."""
    old = desk.session
    if is_listed_at_once:
        desk.take_new()
        desk.idle()
    desk.type(word)
    if not is_listed_at_once:
        desk.take_new()
    desk.row("the old one has ended", lambda row: row["status"] == "ended", old)
    return desk.row("it has paid only for its own reply", lambda row: row["tokens"]["output"] == REPLY_TOKENS)


def fork(desk: Desk) -> None:
    desk.window.prompt("/branch" if desk.window.agent == "claude" else "/fork")
    if desk.window.agent == "codex":
        desk.choose("Where should the forked conversation run?")
    desk.window.wait("Branched" if desk.window.agent == "claude" else "Fork created")
    assert "cleared_from" not in _go_on_in_new(desk, "forked")
    assert "renamed" in desk.said()
    assert desk.said().get("abandoned", True)


def clear(desk: Desk) -> None:
    old = desk.session
    desk.window.prompt("/clear")
    desk.window.wait_gone("forked")
    if desk.window.agent == "codex":  # Its server keeps the old session for a minute, and would run a message unseen.
        desk.window.until("the old one has ended", lambda: desk.row("it is listed")["status"] == "ended", time_s=30)
        assert "type a prompt" in desk.node.run("say", old, "Hello.", code=5).err
    _go_on_in_new(desk, "cleared", is_listed_at_once=desk.window.agent == "claude")
    desk.row("it names the old one", lambda row: row.get("cleared_from") == old)
    assert list(desk.said()) == ["cleared"]
    assert desk.session[:13] in desk.node.run("say", old, "Hello.", code=5).err


def resume(desk: Desk) -> None:
    desk.window.prompt(f"/resume {desk.first}")
    desk.window.wait("renamed")
    desk.session = desk.first
    if desk.window.agent == "codex":  # It has kept the parent of the fork loaded, so nothing shows the return to it.
        assert "type a prompt" in desk.node.run("say", desk.first, "Hello.", code=5).err
    desk.type("resumed")
    assert (desk.said()["first"], desk.said()["abandoned"]) == (False, True)


def restart(desk: Desk, *words: str) -> None:
    """Quit, and go on in a new window. No prompt is typed, before which Codex reports nothing."""
    before = desk.idle()
    agent, folder = desk.window.agent, desk.path(before["cwd"])
    desk.window.exit()
    desk.row("it has ended", lambda row: row["status"] == "ended")
    latest = ("--continue",) if agent == "claude" else ("resume", "--last")
    desk.window = desk.agents.terminal(agent, folder, *(words or latest))
    if "no_hooks" in before:  # Codex can show its prompt before its server has loaded the session anew.
        desk.row("the mark has gone", lambda row: row["status"] == "your_turn" and "no_hooks" not in row)
    assert "no_hooks" not in desk.idle()


def restart_by_id(desk: Desk) -> None:
    restart(desk, "resume", desk.session)


def clear_beside_another_window(desk: Desk) -> None:
    """Only Codex's log tells which window has begun the blank session."""
    old = desk.session
    other = desk.agents.terminal("codex", desk.path(desk.idle()["cwd"]))
    desk.check("resumed")
    desk.window.prompt("/clear")
    desk.window.until("the old one has ended", lambda: desk.row("it is listed")["status"] == "ended", time_s=30)
    desk.window.prompt(f"/resume {old}")
    desk.idle()
    other.exit()


def work_tree(desk: Desk) -> None:
    if desk.window.agent == "claude":
        desk.window.prompt(f"TOOL EnterWorktree {json.dumps({'name': 'side'})}", "SAY entered")
        desk.window.wait_said("entered")
    else:
        desk.window.prompt("/worktree")
        desk.choose("Continue current conversation")
        desk.window.wait("/worktrees/")
        _go_on_in_new(desk, "entered")
    desk.row("it is in the work tree", lambda row: "/worktrees/" in row["cwd"] and row["last_words"] == "entered")
    assert "resumed" in desk.said()


def background(desk: Desk) -> None:
    """Claude Code goes on in a new process, as a fork without a window. Codex's server keeps the session as it is."""
    old = desk.session
    desk.window.prompt("/background")
    desk.take_new()
    desk.row("the old one has ended", lambda row: row["status"] == "ended", old)


def side_chat(desk: Desk) -> None:
    """A fork that shares the window with its session, which goes on."""
    files = set(desk.node.user.glob(".codex/sessions/**/*.jsonl"))
    desk.window.prompt("/side")
    desk.window.wait("Side from main thread")
    [new] = desk.window.until("it has a file", lambda: set(desk.node.user.glob(".codex/sessions/**/*.jsonl")) - files)
    desk.window.until("the node has read it", lambda: desk.node.run("show", new.stem[-36:], code=None).code == 0)


class Gesture(NamedTuple):
    do: Callable[[Desk], None]
    last_word: str
    agents: tuple[str, ...] = ("claude", "codex")
    with_limit: bool = False
    """Whether a limit is tried too; a rewind, a fork and a clear change what it counts."""


TABLE = [
    Gesture(rewind, "instead", with_limit=True),
    Gesture(compact_and_rename, "renamed"),
    Gesture(fork, "forked", with_limit=True),
    Gesture(clear, "cleared", with_limit=True),
    Gesture(resume, "resumed"),
    Gesture(restart_by_id, "resumed", ("codex",)),
    Gesture(clear_beside_another_window, "resumed", ("codex",)),
    Gesture(work_tree, "entered"),
    Gesture(side_chat, "entered", ("codex",)),
    Gesture(background, "", ("claude",)),
]


@pytest.fixture(scope="module")
def machine(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Node, Agents]]:
    with open_network(tmp_path_factory.mktemp("gestures")) as network, open_offline() as namespace:
        node = network.node("laptop")
        with open_agents(node, namespace) as agents:
            agents.skip_offer_of_auto_mode()
            node.up().run("init", "--yes")
            agents.trust_hooks()
            node.run("rule", "add", 'deny command="touch denied"')
            yield node, agents


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_after_each_gesture_the_session_is_seen_answered_and_stopped(machine: tuple[Node, Agents], agent: str):
    node, agents = machine
    desk = Desk(node, agents, agents.terminal(agent, repository(node, agent)))
    desk.type("first")
    if agent == "codex":  # A prompt that comes before the end of the turn joins it, and cannot be rewound.
        desk.window.wait("Worked for")
    desk.take_new()
    desk.first = desk.session
    for gesture in TABLE:
        if agent in gesture.agents:
            print(f"{agent}: {gesture.do.__name__}")
            gesture.do(desk)
            desk.check(gesture.last_word, with_limit=gesture.with_limit)


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_session_that_was_open_during_the_setup_needs_one_restart(tmp_path: Path, agent: str):
    with open_network(tmp_path) as network, open_offline() as namespace:
        node = network.node("laptop")
        with open_agents(node, namespace) as agents:
            agents.skip_offer_of_auto_mode()
            options = ("--allowedTools", "Bash") if agent == "claude" else ()
            desk = Desk(node, agents, agents.terminal(agent, repository(node, agent), *options))
            desk.window.prompt("DO sleep 1.5", "SAY early")
            desk.window.wait_said("early")
            node.up().run("init", "--yes")
            agents.trust_hooks()
            node.run("rule", "add", 'deny command="touch denied"')
            desk.take_new()
            desk.row("it is marked", lambda row: row.get("no_hooks") == "setup")
            desk.window.prompt("DO touch made", "SAY late")
            desk.window.wait_said("late")
            desk.window.until("the inbox says so", lambda: "needs a restart" in str(verb(node, "inbox")))
            if agent == "claude":  # Codex takes messages through its server.
                assert "restart it" in node.run("say", desk.session, "Hello.", code=5).err
            restart(desk)
            desk.window.until("the item has gone", lambda: not verb(node, "inbox"))
            desk.check("late")
            if agent == "codex":  # Its server is still older than the hooks.
                desk.window.prompt("/fork")
                desk.choose("Where should the forked conversation run?")
                desk.take_new()
                assert "no_hooks" not in desk.idle()
