"""The inbox's source for the dialogs that an agent's own server lists, and through which they are answered.

The server's statement is what a yes allows. So the item of a hook is kept only if it shows the same call.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import trio

from hive.redaction.redact import redact
from mesh.base.errors import Refused
from node.base.agents.calls import edited_paths, replaced_text, tool_call
from node.base.agents.parts.prompts import PromptsPart, ServedPrompt
from node.base.agents.registry import get_agent, names_with
from node.base.agents.transcript import one_line
from node.base.messages.inbox import DIALOG, THERE
from node.base.messages.terminals import DIALOG_BYTES_MAX
from node.hooks.event import HookEvent
from node.hooks.protocol import BY_OWN_RULES, PERMISSION_REQUEST
from node.inbox.items.call_text import PATCH_TOOL, call_text_untrusted
from node.inbox.items.item import shown_reason
from node.inbox.items.open_items import OpenItem, OpenItems
from node.inbox.sources.recovery import check_event
from node.sessions.status.summary import SessionState
from node.sessions.watcher import Watcher

RECONNECT_S = 2.0
"""Pause before a server is tried again, as long as one of its agent's sessions is in a turn."""


@dataclass(slots=True)
class ServedPrompts:
    """Is connected to an agent's servers while a session works in one of them; an idle node has no connection."""

    items: OpenItems
    watcher: Watcher
    folders: Mapping[str, Sequence[Path]]
    gate_dir: str
    _servers: list[_Server] = field(default_factory=list)

    async def run(self) -> None:
        """Open and close the connections until cancelled."""
        agents = names_with("prompts")
        followed: dict[str, trio.CancelScope] = {}
        with self.watcher.changes() as changes:
            async with trio.open_nursery() as nursery:
                while True:
                    busy = {
                        body.agent
                        for body in (state.body for state in self.watcher.listed())
                        if body.agent in agents
                        and body.status not in ("your_turn", "limited", "ended")
                        and self.items.is_served(body.key)
                    }
                    for agent in followed.keys() - busy:
                        followed.pop(agent).cancel()
                    for agent in busy - followed.keys():
                        followed[agent] = await nursery.start(self._follow_all, agent)
                    await changes.receive()

    async def _follow_all(self, agent: str, task_status: trio.TaskStatus[trio.CancelScope]) -> None:
        part = get_agent(agent).prompts
        assert part is not None
        async with trio.open_nursery() as nursery:
            task_status.started(nursery.cancel_scope)
            for folder in self.folders[agent]:
                nursery.start_soon(self._follow, agent, part, folder)

    async def _follow(self, agent: str, part: PromptsPart, folder: Path) -> None:
        while True:
            server = _Server(self, agent)
            self._servers.append(server)
            try:
                with suppress(Refused):
                    await part.follow(folder, server)
            finally:
                self._servers.remove(server)
                server.lost()
            await trio.sleep(RECONNECT_S)

    def with_prompt(self, state: SessionState) -> SessionState:
        """Give a session with an open dialog the status ``needs_you``, since not every dialog fires a hook."""
        body = state.body
        for server in self._servers:
            for one, headline in server.open.values():
                is_own = one.session == body.key and not one.closed.is_set()
                if is_own and body.status not in ("needs_you", "ended"):
                    body = replace(body, status="needs_you", waiting_for=headline, since_ms=one.item.body.since_ms)
                    return replace(state, body=body)
        return state


@dataclass(slots=True, eq=False)
class _Server:
    """The dialogs of one connection, each with its item and its line for the list of sessions."""

    source: ServedPrompts
    agent: str
    open: dict[ServedPrompt, tuple[OpenItem, str]] = field(default_factory=dict)

    async def opened(self, prompt: ServedPrompt) -> None:
        items, key = self.source.items, (self.agent, prompt.session)
        one = next((one for one in items.left_to_dialog(key) if one.call and shows(one.call, prompt)), None)
        if one is None and (one := await self._add(prompt)) is None:
            return
        assert one.call is not None
        if prompt.reason:
            one.change(agent_reason=shown_reason(prompt.reason))
        items.connect(one, prompt.send, prompt.lasting)
        call = tool_call("", one.call.tool, dict(one.call.tool_input))
        headline = f"question: {call.subject}" if call.question else f"permission: {call.tool} {call.subject}"
        self.open[prompt] = one, one_line(redact(headline), DIALOG_BYTES_MAX)
        self.source.watcher.announce()

    async def _add(self, prompt: ServedPrompt) -> OpenItem | None:
        """Open an item from the server's own words, in place of those that say less or something else."""
        if prompt.tool_input is None:
            return None
        items = self.source.items
        event = HookEvent(
            self.agent,
            PERMISSION_REQUEST,
            prompt.session,
            items.now_ms(),
            prompt.cwd,
            tool=prompt.tool,
            tool_input=prompt.tool_input,
            call_id=prompt.call_id,
            subagent=prompt.subagent,
        )
        caution = await trio.to_thread.run_sync(_caution, self.source.gate_dir, event)
        one = await items.read(replace(event, decision=caution), DIALOG if prompt.send else THERE, 0)
        for other in items.left_to_dialog(one.session):
            if other.call is None or _is_same_call(other.call, prompt):
                if other.item.request.why and not other.item.body.by_own_rules:
                    one.set_by_own_rules(False)  # The hook has seen a further cause, such as a claim.
                one.change(why=one.item.request.why or other.item.request.why)
                items.expire(other, "withdrawn")
        return one if items.add(one) else None

    def closed(self, prompt: ServedPrompt) -> None:
        if prompt in self.open:
            one, _ = self.open.pop(prompt)
            self.source.items.expire(one, "dialog_closed")
            if not self.source.items.of(one.session, DIALOG, THERE):
                self.source.watcher.prompt_answered(*one.session)
            self.source.watcher.announce()

    def lost(self) -> None:
        """Let the items say where to answer them."""
        for one, _ in self.open.values():
            self.source.items.connect(one, None)
            self.source.watcher.announce()


def _is_same_call(call: HookEvent, prompt: ServedPrompt) -> bool:
    if call.subagent != prompt.subagent:
        return False
    # A patch inside a shell command has another id in the hook than in the server, so its files identify it.
    if call.tool == prompt.tool == PATCH_TOOL and prompt.tool_input is not None and call.call_id != prompt.call_id:
        return _edits(call.cwd, dict(call.tool_input))[0] == _edits(prompt.cwd, dict(prompt.tool_input))[0]
    return call.call_id == prompt.call_id if prompt.call_id and call.call_id else call.tool_input == prompt.tool_input


def shows(call: HookEvent, prompt: ServedPrompt) -> bool:
    """Check that a hook's event shows all that a yes to the server's prompt allows."""
    if not call.complete or call.tool != prompt.tool or not _is_same_call(call, prompt):
        return False
    if prompt.tool_input is None:
        return True
    heard, stated = dict(call.tool_input), dict(prompt.tool_input)
    if call.tool == PATCH_TOOL and stated.keys() == {"command"}:  # The server writes a patch anew.
        if call.call_id != prompt.call_id:  # It may be another patch of the same files.
            return _changes(call.cwd, heard) == _changes(prompt.cwd, stated)
        (paths, lines), (stated_paths, stated_lines) = _edits(call.cwd, heard), _edits(prompt.cwd, stated)
        return paths == stated_paths and lines >= stated_lines
    is_same_text = call_text_untrusted(call.tool, heard, None) == call_text_untrusted(call.tool, stated, None)
    return is_same_text and call.cwd == prompt.cwd


def _changes(cwd: str, given: dict[str, Any]) -> list[str]:
    """Return a patch's headers, with absolute paths, and its removed and added lines, in their order."""
    changes = []
    for line in str(given.get("command")).split("\n"):
        verb, _, path = line.partition(": ")
        if line.startswith("*** ") and path:
            changes.append(f"{verb}: {posixpath.normpath(posixpath.join(cwd, path))}")
        elif line.startswith(("+", "-")):
            changes.append(line)
    return changes


def _edits(cwd: str, given: dict[str, Any]) -> tuple[set[str], set[tuple[int, str]]]:
    """Return the files of a patch, and the lines that it removes (0) and adds (1)."""
    paths = {posixpath.normpath(posixpath.join(cwd, path)) for path in edited_paths(PATCH_TOOL, given)}
    sides = enumerate(replaced_text(PATCH_TOOL, given))
    return paths, {(side, line) for side, text in sides for line in text.splitlines()}


def _caution(gate_dir: str, event: HookEvent) -> dict[str, Any] | None:
    """Ask the gate about a call that no hook has brought, so that a dangerous one is marked all the same; blocks."""
    decision = check_event(gate_dir, event)
    if decision["verdict"] not in ("ask", "deny"):
        return None
    return {"verdict": "ask", "reason": decision["reason"], BY_OWN_RULES: BY_OWN_RULES in decision}
