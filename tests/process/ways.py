"""The ways in which an agent runs on ``mini``, for the table of protections."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.process.nodes import Node
from tests.process.terminals import ask, new


@dataclass(frozen=True)
class Site:
    """Two machines with a repository each, and the stack that ends the agents."""

    laptop: Node
    mini: Node
    ending: ExitStack

    @property
    def here(self) -> Path:
        return self.laptop.user / "shop"

    @property
    def there(self) -> Path:
        return self.mini.user / "shop"


def _by_hand(site: Site, *words: str) -> str:
    quiet = subprocess.DEVNULL
    process = subprocess.Popen(["claude", *words], cwd=site.there, env=site.mini.environ, stdin=quiet, stdout=quiet)
    site.ending.callback(site.ending.enter_context(process).kill)
    return ""


def _terminal(site: Site, prompt: str, node: Node, *where: str) -> str:
    terminal = new(node, *where, "--agent", "claude", "--prompt", prompt, cwd=node.user / "shop")
    site.ending.callback(ask, site.mini, "terminal.kill", terminal=terminal)
    return terminal


def task(site: Site, command: str, *words: str) -> str:
    """Start a task on ``mini``, and return its id."""
    id_ = site.laptop.ask(command, "mini", "--detach", *words, cwd=site.here)["task"]
    site.ending.callback(ask, site.laptop, "cancel", task=id_)
    return str(id_)


def _job(site: Site, prompt: str) -> str:
    plan = site.mini.user / "plan.toml"
    plan.write_text(f'[[task]]\nname = "one"\nagent = "claude"\nprompt = {json.dumps(prompt)}\n')
    job = site.mini.ask("job", "start", "--file", str(plan), "--detach", cwd=site.there)["job"]
    site.ending.callback(site.mini.run, "job", "cancel", job, "--yes")
    return str(job)


WAYS: dict[str, Callable[[Site, str], str]] = {
    "by_hand": _by_hand,
    "headless": lambda site, prompt: _by_hand(site, "-p", prompt),
    "terminal": lambda site, prompt: _terminal(site, prompt, site.mini),
    "sandboxed": lambda site, prompt: _terminal(site, prompt, site.laptop, "mini"),
    "as_me": lambda site, prompt: task(site, "run", "--as-me", "--", "claude", "-p", prompt),
    "delegated": lambda site, prompt: task(site, "delegate", "--agent", "claude", prompt),
    "job": _job,
    "auto": lambda site, prompt: task(site, "delegate", "--agent", "claude", "--auto", prompt),
}
"""Each starts Claude Code with a prompt, and returns the id of its terminal, task or job if it has one."""
