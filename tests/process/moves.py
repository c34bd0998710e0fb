"""Machines between which sessions move: each with its own agents and its own stand-in for their models."""

from __future__ import annotations

import itertools
import json
import os
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from node.terminals.move.records import Records
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import ask, open_terminal_network, picture, tmux
from tests.support.fakes.agents import READY, Agents, open_agents, wait_still
from tests.support.fakes.models import is_turn
from tests.support.fakes.ports import free_port

FAULTS = str(Path(__file__).with_name("move_faults.py"))
_NUMBERS = itertools.count()


@dataclass
class Machine:
    """A node that can fail at any step of a move."""

    node: Node
    agents: Agents
    port: int

    def up(self, *, wait: bool = True) -> None:
        """Start the node."""
        self.node.up(listen=f"127.0.0.1:{self.port}", wait=wait, through=(FAULTS, str(self.fault)))

    @property
    def fault(self) -> Path:
        """The file with the next fault; the node deletes it when that has happened."""
        return self.node.home.with_suffix(".fault")

    def state(self, agent: str, session: str) -> str:
        """Read from the disk what this machine knows of a session; empty if it has never moved."""
        record = Records(str(self.node.home / "gate"), str).get((agent, session))
        return record.custody.state if record else ""

    def running(self, session: str) -> list[str]:
        """List the command lines of the processes that resume a session."""
        return [words for words in self.agents.processes().values() if session in words and "resume" in words]

    def row(self, session: str) -> dict[str, Any]:
        """Return the row of a session on this machine; empty while there is none.

        Without ``without_git``, each look of a wait would run git in every checkout of every machine.
        """
        return next(
            (
                row
                for row in ask(self.node, "fleet", all=True, without_git=True)
                if (row["session"], row["name"]) == (session, self.node.name)
            ),
            {},
        )

    def transcript(self, session: str) -> Path:
        """Return the file of a session."""
        [path] = [
            *self.node.user.glob(f".claude/projects/*/{session}.jsonl"),
            *self.node.user.glob(f".codex/sessions/*/*/*/*{session}.jsonl"),
        ]
        return path

    def shop(self) -> Path:
        """Make a new repository with uncommitted work of every kind."""
        (self.node.user / f"p{(number := next(_NUMBERS))}").mkdir()
        top = repository(self.node, f"p{number}/shop")
        for name, text in {"gone.txt": "x\n", "src/cart.py": "a = 1\n\n\n\nb = 1\n", ".gitignore": "*.log\n"}.items():
            (top / name).parent.mkdir(exist_ok=True)
            (top / name).write_text(text)
        git(self.node, top, "add", "-A")
        git(self.node, top, "commit", "-qm", "two")
        git(self.node, top, "checkout", "-qb", "fix/cart")
        (top / "a.txt").write_text("one\nuncommitted\n")
        (top / "gone.txt").unlink()
        (top / "new.sh").write_text("#!/bin/sh\n")
        (top / "new.sh").chmod(0o755)
        (top / "link").symlink_to("a.txt")
        (top / "build.log").write_text("ignored\n")
        return top

    def until(self, terminal: str, what: str, true) -> Any:
        """Wait for a condition; a failure shows the terminal."""
        try:
            return until(what, true, 60)
        except AssertionError as missing:
            raise AssertionError(f"{missing}\n{picture(self.node, terminal).rstrip()}") from None

    def keys(self, terminal: str, *keys: str) -> None:
        """Wait for a still screen and press keys, by their names in tmux."""
        self._wait_still(terminal)
        tmux(self.node, "send-keys", "-t", f"={terminal}:", *keys)

    def paste(self, terminal: str, text: str) -> None:
        """Wait for a still screen and paste a text."""
        self._wait_still(terminal)
        tmux(self.node, "set-buffer", "-b", "prompt", text)
        tmux(self.node, "paste-buffer", "-p", "-d", "-b", "prompt", "-t", f"={terminal}:")

    def _wait_still(self, terminal: str) -> None:
        pid = int(tmux(self.node, "display-message", "-p", "-t", f"={terminal}:", "#{pane_pid}"))
        wait_still(lambda: self.screen(terminal), pid)

    def press(self, terminal: str, key: str, taken) -> None:
        """Wait for a still screen, and press a key until it has its effect."""
        self._wait_still(terminal)
        looks = itertools.count()

        def look() -> bool:
            if not (done := taken()) and next(looks) % 30 == 0:
                tmux(self.node, "send-keys", "-t", f"={terminal}:", key)
            return done

        self.until(terminal, f"{key} is taken", look)

    def screen(self, terminal: str) -> str:
        """Read the visible text of a terminal."""
        return tmux(self.node, "capture-pane", "-p", "-J", "-t", f"={terminal}:")

    def enter(self, terminal: str, agent: str, folder: Path) -> bool:
        """Wait until an agent takes a prompt; returns whether it first asked for trust in its folder."""
        asks = re.compile(r"Yes, I trust|Trust this folder|Do you trust")
        self.until(
            terminal,
            "the agent shows itself",
            lambda: asks.search(screen := self.screen(terminal)) or READY[agent].search(screen),
        )
        asked = bool(asks.search(self.screen(terminal)))
        if asked:
            # Not by keys: a dialog that is drawn again forgets the choice, and Enter then ends the agent.
            ask(self.node, "terminal.kill", terminal=terminal)
            self.agents._trust_folder(agent, folder)
            ask(self.node, "terminal.restart", terminal=terminal)
            self.until(
                terminal,
                "the agent takes a prompt",
                lambda: READY[agent].search(screen := self.screen(terminal)) and not asks.search(screen),
            )
        return asked

    def prompt(self, terminal: str, *lines: str) -> None:
        """Send a prompt, and wait until the model has it."""
        self.paste(terminal, "\n".join(lines))
        self.until(
            terminal,
            "the prompt is in the box",
            lambda: lines[-1] in (screen := self.screen(terminal)) or "[Pasted" in screen,
        )
        self.press(terminal, "Enter", lambda: self.agents.models.heard(lines[-1]))

    def wait_said(self, terminal: str, text: str) -> None:
        """Wait for the model's ``SAY text``."""
        self.until(
            terminal,
            f"the model said {text}",
            lambda: re.search(f"^[\u25cf\u23fa\u2022] {text}", picture(self.node, terminal), re.M),
        )

    def request_with(self, text: str) -> str:
        """Return the first request of a conversation that contains a text."""
        bodies = (json.dumps(body) for _, _, body in self.agents.models.seen if is_turn(body))
        return next(body for body in bodies if text in body)


def files_of(top: Path) -> dict[str, tuple[bool, bytes]]:
    """Read a work tree without its ignored files: whether each file is executable, and its content or target."""
    paths = [
        path
        for path in top.rglob("*")
        if ".git" not in path.relative_to(top).parts and path.suffix != ".log" and (path.is_symlink() or path.is_file())
    ]
    return {
        str(path.relative_to(top)): (False, os.fsencode(path.readlink()))
        if path.is_symlink()
        else (bool(path.stat().st_mode & 0o100), path.read_bytes())
        for path in paths
    }


@contextmanager
def open_machines(folder: Path, *names: str, path: str = "") -> Iterator[list[Machine]]:
    """Start machines of one person; the others have named the first one in ``sessions.answer_from``, and it has named
    none.

    Args:
        folder: Gets their homes.
        names: Their names.
        path: Folder that goes first on their PATH.
    """
    with ExitStack() as stack:
        cleaning = stack.enter_context(ExitStack())
        network = stack.enter_context(open_terminal_network(folder))
        machines = [
            Machine(node := network.node(name), cleaning.enter_context(open_agents(node)), free_port())
            for name in names
        ]
        for one in machines:
            one.node.environ |= one.agents.environ | ({"PATH": f"{path}:{one.agents.environ['PATH']}"} if path else {})
            one.up(wait=False)
        first, *others = nodes = [one.node for one in machines]
        for node in nodes:
            node.facts = node.first_line()
        for node in others:
            node.ask("join", first.ask("invite", "--trust")["link"])
        linked(*machines)
        for node in others:
            node.run("config", "add", "sessions.answer_from", first.name)
        yield machines


def linked(*machines: Machine) -> None:
    """Wait until all machines see each other."""
    for one in machines:
        until(
            f"{one.node.name} sees the others",
            lambda one=one: one.node.sees(*(other.node for other in machines if other is not one)),
        )
