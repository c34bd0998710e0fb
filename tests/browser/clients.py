"""The command line, the TUI and the page behind one interface, as a person uses them on the machine ``mini``."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests.browser.page import Page
from tests.process.nodes import Node, until
from tests.process.tui import Window, open_window

CLIENTS = ("shell", "TUI", "dashboard")


class Client:
    """Starts tasks in one clone, and answers their questions."""

    def start(self, kind: str, text: str) -> None:
        """Start a task of the kind ``run`` or ``delegate``."""
        raise NotImplementedError

    def answer(self, choice: str, rows: Sequence[str] = (), toggled: str = "") -> None:
        """Give a choice; ``default`` is Enter. With ``choose``, one of the rows is treated unlike the others."""
        raise NotImplementedError

    def screen(self) -> str:
        """Return what is shown now."""
        raise NotImplementedError

    def text(self) -> str:
        """Return that as one line, without borders."""
        return " ".join(self.screen().replace("│", " ").split())

    def wait(self, pattern: str) -> re.Match[str]:
        """Wait until a pattern is shown; a failure shows the screen."""
        try:
            return until(f"{pattern} is shown", lambda: re.search(pattern, self.text()), 30)
        except AssertionError as missing:
            missing.add_note(self.screen())
            raise

    def result(self, pattern: str) -> str:
        """Wait for a command's last output, and return all that is shown with it."""
        return self.wait(pattern).string


class Shell(Client):
    def __init__(self, window: Window, node: Node) -> None:
        self.window, self._node = window, node

    def start(self, kind: str, text: str) -> None:
        words = ("--", *text.split()) if kind == "run" else ("--agent", "claude", text)
        self.wait(r"ready>$")
        self.window.keys(f"clear; {shlex.join(self._node.words(kind, 'mini', *words))}", "Enter")

    def answer(self, choice: str, rows: Sequence[str] = (), toggled: str = "") -> None:
        self.window.keys("" if choice == "default" else choice[0], "Enter")
        if toggled and not rows:
            self.wait("to keep here")
            self.window.keys(toggled, "Enter", "Enter")
        for row in rows:
            self.wait(rf"Send {re.escape(row)}\?")
            self.window.keys("y" if row == toggled else "", "Enter")

    def result(self, pattern: str) -> str:
        """Wait for the prompt too, since the notes of a failure follow the output."""
        return super().result(f"{pattern}.*ready>$")

    def screen(self) -> str:
        return self.window.tmux("capture-pane", "-p", "-J")


class Tui(Client):
    def __init__(self, window: Window) -> None:
        self.window = window

    def start(self, kind: str, text: str) -> None:
        self.window.keys("C-b", "!" if kind == "run" else "D")
        self.wait("It works on a copy")
        self.window.keys(text, *(() if kind == "run" else ("Tab", "Tab", "c")), "C-s")

    def answer(self, choice: str, rows: Sequence[str] = (), toggled: str = "") -> None:
        self.window.keys("Enter" if choice == "default" else choice[0])
        if toggled:
            self.wait(rf"\] {re.escape(toggled)}")
            listed = re.findall(r"\[[x ]\] (\S+)", self.screen())
            self.window.keys(*["Down"] * listed.index(toggled), "Space", "Enter")

    def follow_up(self, text: str) -> None:
        self.window.keys("i")
        self.wait("Say to")
        self.window.keys(text, "Enter")

    def start_job(self, text: str) -> None:
        self.window.keys("C-b", "g")
        self.wait("An agent plans it")
        self.window.keys(text, "C-s")

    def screen(self) -> str:
        return self.window.text()


class Dashboard(Client):
    def __init__(self, page: Page, top: Path) -> None:
        self.page, self._top = page, top

    def start(self, kind: str, text: str) -> None:
        page = self.page
        page.go("tasks/new")
        page.click(".choice button", "Command" if kind == "run" else "Claude Code")
        page.type("textarea", text)
        page.click("[name=machine] option", "mini")
        self._name_folder()
        page.click("button", "Start task")

    def follow_up(self, text: str) -> None:
        self.page.type(".say textarea", text)
        self.page.click(".say button", "Send")

    def start_job(self, text: str) -> None:
        self.page.go("jobs/new")
        self.page.type("textarea", text)
        self._name_folder()
        self.page.click("button", "Start job")

    def _name_folder(self) -> None:
        self.page.click("option", "Another repository")
        if not self.page.browser.evaluate("document.querySelector('[name=folder]').value"):
            self.page.type("[name=folder]", str(self._top))

    def answer(self, choice: str, rows: Sequence[str] = (), toggled: str = "") -> None:
        if choice == "default":
            self.page.click(".asked .primary:focus")
        else:
            self.page.click(".asked button", choice.title())
        if toggled:
            self.page.click(".asked label", toggled)
            self.page.click(".asked button", "Send the ticked ones")

    def screen(self) -> str:
        return str(self.page.browser.evaluate("document.querySelector('.detail')?.innerText ?? ''"))


@contextmanager
def open_client(name: str, node: Node, top: Path, page: Page) -> Iterator[Client]:
    """Open one of ``CLIENTS`` in a clone."""
    if name == "dashboard":
        page.log_in(node)
        yield Dashboard(page, top)
    elif name == "shell":
        with open_window(node, ["env", "PS1=ready>", "bash", "--norc"], (80, 100), top) as window:
            yield Shell(window, node)
    else:
        with open_window(node, node.words("fleet", "tui"), cwd=top) as window:
            window.shows("? help")
            yield Tui(window)
