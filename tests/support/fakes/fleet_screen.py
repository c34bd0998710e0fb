"""The full screen on a fixed fleet and a fixed clock, with a client that records what it is asked."""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any

from textual import events
from textual._context import visible_screen_stack
from textual.keys import _character_to_key
from textual.pilot import Pilot

from mesh.base.clock import rfc3339
from node.cli.client import NodeGone
from node.cli.commands.terminal.prefix_key import parse_prefix
from node.cli.tui.app import FleetApp
from node.cli.tui.client import NodeClient
from node.cli.tui.options import Options
from node.cli.tui.state import FleetState
from node.inbox.items.offers import with_offers
from tests.process.nodes import NEAR_S

NOW_S = 1_790_000_000.0
OPTIONS = Options(parse_prefix("", {}), "shell", True, False, 300)
LABELS = {
    "open": "open",
    "show": "read the conversation",
    "say": "say",
    "compact": "compact",
    "diff": "diff",
    "move": "move",
    "rename": "rename",
    "restart": "restart",
    "kill": "end",
    "rm": "remove",
}


def ago(seconds: float) -> str | None:
    return rfc3339(int((NOW_S - seconds) * 1000))


def row(
    name: str,
    status: str = "working",
    machine: str = "laptop",
    *,
    terminal: bool = True,
    since_s: float = 300,
    **more: Any,
) -> dict[str, Any]:
    """Make a row of ``fleet``; ``refused`` gives reasons by action."""
    refused = more.pop("refused", {})
    labels = {do: label for do, label in LABELS.items() if terminal or do in ("open", "show", "say", "move")}
    labels |= {"allow": "allow", "deny": "deny"} if status == "needs_you" else {}
    if status not in ("ended", "unknown"):
        labels["stop"] = "stop"
    return {
        "node": f"{machine}-id",
        "name": machine,
        "session": f"session-{name}",
        "agent": "claude",
        "project": "shop",
        "title": None if terminal else name,
        "cwd": "/home/ana/shop",
        "branch": "main",
        "model": "claude-opus-4-5",
        "status": status,
        "since": ago(since_s),
        "waiting_for": None,
        "doing": None,
        "last_words": None,
        "last_active": ago(since_s),
        "subagents": [],
        "subagents_omitted": 0,
        "tokens": {"input": 12_000, "output": 3_400, "cache_read": 1_200_000, "cache_write": None},
        "cost_usd": 1.5,
        "context_pct": 42,
        "limit": None,
        "health": [],
        "task": None,
        "age_s": 0,
        "stale": False,
        "terminal": f"terminal-{name}" if terminal else None,
        "terminal_name": name if terminal else None,
        "attached": 0 if terminal else None,
        "parent": None,
        "git": None,
        "actions": [
            {"do": do, "label": label, "needs": None, "refused": refused.get(do)} for do, label in labels.items()
        ],
    } | more


def subagent(name: str, parent: str | None = None, status: str = "working", since_s: float = 90) -> dict[str, Any]:
    return {
        "id": name,
        "parent": parent,
        "kind": "Explore",
        "title": name,
        "status": status,
        "since": ago(since_s),
        "doing": "Grep: limit",
    }


def item(of: Mapping[str, Any], command: str, **more: Any) -> dict[str, Any]:
    """Make the inbox item of a session."""
    made = {
        "id": f"item-{command[:20]}",
        "node": of["node"],
        "name": of["name"],
        "kind": "permission",
        "session": of["session"],
        "task": None,
        "what": "claude wants to use Bash in shop",
        "agent": "claude",
        "command": command,
        "digest": f"digest-{command[:20]}",
        "advice": None,
        "since": ago(120),
        "complete": True,
        "can_answer": True,
        "form": "command",
        "cwd": of["cwd"],
        "why": None,
        "how": None,
    } | more
    return with_offers(made) | more


def task(command: str, state: str = "running", **more: Any) -> dict[str, Any]:
    return {
        "task": f"task-{command}",
        "attempt": 1,
        "node": "mini-id",
        "name": "mini",
        "state": state,
        "argv": command.split(),
        "prompt": None,
        "exit_code": None,
        "created_at": ago(70),
        "started_at": ago(65),
        "ended_at": None if state == "running" else ago(20),
        "output_bytes": 0,
        "result": None,
        "transitions": [],
    } | more


def ready(kind: str, id_: str, title: str) -> dict[str, Any]:
    """Make a row of ``ready``."""
    place = {"node": "mini-id", "name": "mini", "project": "shop"}
    return {"kind": kind, "id": id_, "title": title, "since": ago(30), "files_changed": 2} | place


def part(text: str, tool: str | None = None, **more: Any) -> dict[str, Any]:
    """Make a part of a turn."""
    empty = dict.fromkeys(("at", "input", "diff", "result", "agent"))
    return empty | {"kind": "call" if tool else "text", "text": text, "tool": tool, "ok": True} | more


def turns(prompt: str, *parts: dict[str, Any]) -> list[dict[str, Any]]:
    """Make a result of ``session.turns``."""
    return [{"role": "user", "parts": [part(prompt)]}, {"role": "assistant", "parts": list(parts)}]


def git(branch: str, **counts: int) -> dict[str, Any]:
    return {
        "branch": branch,
        "ahead": None,
        "behind": None,
        "changed": 0,
        "untracked": 0,
        "conflicts": 0,
        "at": ago(1),
    } | counts


def state_of(
    *rows: dict[str, Any], inbox: tuple[dict[str, Any], ...] = (), tasks: tuple[dict[str, Any], ...] = ()
) -> FleetState:
    peers = [
        {"node": f"{name}-id", "name": name, "mine": True, "state": "live", "roles": ["worker"], "rtt_ms": rtt_ms}
        for name, rtt_ms in (("mini", 12.3), ("gpu", None))
    ]
    return FleetState({"id": "laptop-id", "name": "laptop"}, list(rows), list(inbox), list(tasks), peers)


def sample() -> FleetState:
    """Make the fleet of an afternoon."""
    asking = row(
        "migrate",
        "needs_you",
        "mini",
        since_s=125,
        title="Move orders to the new schema",
        git=git("orders-v2", ahead=2, behind=1, changed=3, untracked=1),
    )
    tree = [subagent("find callers"), subagent("read tests", "find callers"), subagent("check docs", status="ended")]
    unknown = {
        "session": None,
        "agent": "shell",
        "model": None,
        "cost_usd": None,
        "context_pct": None,
        "tokens": {"input": None},
    }
    return state_of(
        asking,
        row(
            "api",
            subagents=tree,
            doing="Edit: auth/limit.py",
            git=git("rate-limit", changed=2),
            title="Rate limit the login",
        ),
        row("logs", "unknown", since_s=7300, **unknown),
        row(
            "Explain the checkout flow",
            "your_turn",
            "mini",
            terminal=False,
            agent="codex",
            model="gpt-5-codex",
            last_words="It has three steps.",
        ),
        row("train", "working", "gpu", project="vision", stale=True, age_s=400, since_s=90_000),
        row(
            "docs", "ended", project="website", refused={"say": "its agent has ended", "kill": "its program has ended"}
        ),
        inbox=(item(asking, "psql shop -f migrations/0042_orders.sql"),),
        tasks=(task("pytest -q"), task("make lint", "failed", exit_code=2)),
    )


class Exchange:
    def __init__(self, client: RecordingClient, verb: str, args: Mapping[str, Any]) -> None:
        self._client, self._verb, self._args = client, verb, args
        self.result: Any = None

    async def events(self) -> AsyncIterator[tuple[dict[str, Any], bytes]]:
        if self._args.get("watch") or self._verb in self._client.endless:
            queue: asyncio.Queue[Any] = asyncio.Queue()
            self._client.streams.append((self._verb, queue))
            while (found := await queue.get()) is not None:
                yield {"kind": self._verb, self._verb: found}, b""
            raise NodeGone("the node stopped")
        for event in self._client.events.get(self._verb, ()):
            yield event, b""
        answer = self._client.answers.get(self._verb, [])
        self.result = answer(self._args) if callable(answer) else answer

    async def send(self, piece: bytes) -> None:
        return


class RecordingClient(NodeClient):
    """Answers from a table; streams send what ``push`` gives them."""

    def __init__(self, state: FleetState) -> None:
        self.calls: list[tuple[str, dict[str, Any]]] = []
        self.streams: list[tuple[str, asyncio.Queue[Any]]] = []
        self.events: dict[str, list[dict[str, Any]]] = {}
        self.endless = {"terminal.view", "logs", "session.move"}
        self.answers: dict[str, Any] = {
            "inbox.answer": {"line": None, "note": None},
            "job.list": {"jobs": []},
            "job.diff": {"diff": ""},
            "quota": {"logins": [], "notes": []},
            "ready": lambda _: state.ready,
            "terminal.screen": {"cols": 80, "lines": []},
            "task": lambda args: state.all_tasks().get(args["task"]) or task("gone", "done"),
            "tasks": lambda _: state.tasks,
            "peers": lambda _: state.peers,
            "status": lambda _: {"warnings": state.warnings},
            "fleet.holds": lambda _: {"holds": state.holds},
        }

    @asynccontextmanager
    async def open(self, verb: str, args: Mapping[str, object], *, data: bool = False) -> AsyncIterator[Any]:
        self.calls.append((verb, dict(args)))
        yield Exchange(self, verb, args)

    def push(self, verb: str, found: object) -> None:
        for name, queue in self.streams:
            if name == verb:
                queue.put_nowait(found)

    def asked(self, verb: str) -> list[dict[str, Any]]:
        return [args for name, args in self.calls if name == verb]


def app_of(state: FleetState, **options: Any) -> Any:
    return FleetApp(RecordingClient(state), state, lambda: replace(OPTIONS, **options), "/home/ana/here", lambda: NOW_S)


def text_of(app: FleetApp) -> str:
    """Return what is on the screen."""
    visible_screen_stack.set(app._background_screens)  # Else a blank would be cached for what lies behind a dialog.
    return "\n".join(strip.text.rstrip() for strip in app.screen._compositor.render_strips())


async def until(what: object, true: Callable[[], Any]) -> Any:
    """Wait for a condition while the app runs; ``what`` names it, or is a function that does."""
    end_s = time.monotonic() + NEAR_S
    while not (found := true()):
        assert time.monotonic() < end_s, what() if callable(what) else what
        await asyncio.sleep(0.02)
    return found


async def shows(app: FleetApp, *texts: str) -> None:
    """Wait until all texts are on the screen."""
    await until(lambda: f"{texts} not in\n{text_of(app)}", lambda: all(text in text_of(app) for text in texts))


async def press(app: FleetApp, *keys: str) -> None:
    """Send keys as a terminal does, all at once, and wait until every widget has handled them."""
    for key in keys:
        app.post_message(
            events.Key(_character_to_key(key), key)
            if len(key) == 1
            else events.Key(key, {"space": " ", "enter": "\r"}.get(key))
        )
    for _ in range(3):
        await Pilot(app)._wait_for_screen(NEAR_S)


def by_menu(words: str) -> tuple[str, ...]:
    """Return the keys that run a command from the menu."""
    return ".", *words, "enter"


def on_asyncio(test: Callable[..., Any]) -> Callable[..., None]:
    """Run a coroutine test on asyncio, as Textual needs; others run on trio."""

    @functools.wraps(test)
    def run(*args: Any, **named: Any) -> None:
        asyncio.run(test(*args, **named))

    return run
