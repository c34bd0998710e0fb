"""Recovery of sessions' requests after the node was down or asleep: keeps them, and makes up for a missing count."""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

import trio

from mesh.base.codec import Malformed
from node.base.agents.registry import hook_of
from node.base.agents.transcript import mapping
from node.base.system.fast_json import dumps
from node.hooks.count_before_limit import with_uncounted
from node.hooks.event import HookEvent, parse_report_untrusted
from node.hooks.kept_requests import REQUESTS, keep_request, request_name
from node.hooks.protocol import COUNT, MISSED_COUNT, PERMISSION_REQUEST, UNCOUNTED, WAS_UNCOUNTED, WITHIN_LIMITS
from node.hooks.server import Responder
from node.hooks.unsaved import drop_notes, note_names, read_note

if TYPE_CHECKING:
    from node.hooks.gate.pauses import Count

RECOUNTS_MAX = 8
"""Times that one prompt is judged anew, after pauses that double from a second; then it stays as it is."""


@dataclass(frozen=True, slots=True)
class Recovery:
    """The node's end of :mod:`node.hooks.kept_requests`; ``respond`` replies to an event as to a hook's."""

    gate_dir: str
    respond: Responder
    _recounted: deque[tuple[str, int]] = field(default_factory=lambda: deque(maxlen=512))

    def keep(self, event: HookEvent) -> None:
        """Store a request for the node's next start."""
        keep_request(self.gate_dir, asdict(replace(event, process=None)))

    def drop(self, event: HookEvent) -> None:
        """Delete a stored request."""
        drop_notes(self.gate_dir, REQUESTS, [request_name(asdict(event))])

    def kept(self, now_ms: int, life_ms: int) -> list[HookEvent]:
        """Read the stored requests, oldest first, and delete those that are damaged or too old; blocks."""
        events = {}
        names = note_names(self.gate_dir, REQUESTS)
        for name in names:
            report = read_note(self.gate_dir, REQUESTS, name)
            with suppress(Malformed):
                event = parse_report_untrusted(dumps(report).encode(), now_ms).event
                if event.complete and now_ms - event.at_ms < life_ms:
                    events[name] = replace(event, sandboxed=report.get("sandboxed") is True)
        drop_notes(self.gate_dir, REQUESTS, set(names) - events.keys())
        return sorted(events.values(), key=lambda event: event.at_ms)

    async def counted(self, event: HookEvent) -> HookEvent:
        """Judge a call anew by all rules, if its hook got no count for a limit."""
        decision = event.decision or {}
        if not decision.get(UNCOUNTED) or not event.complete:
            return event
        # A yes to a dialog is final, and only a hook checks claims. One that waits beside its dialog judges by itself.
        if event.name == PERMISSION_REQUEST and (decision.get("consult") or hook_of(event.agent).answers == "beside"):
            return event
        with trio.CancelScope(shield=True):  # The item is needed even if its hook has given up waiting.
            if not event.sandboxed:
                decision = await trio.to_thread.run_sync(check_event, self.gate_dir, event, partial(self._count, event))
            elif await self._is_within_limits(event):
                # Only its hook can apply a sandbox's rules, so that has sent their verdict along.
                decision = mapping(decision.get(WITHIN_LIMITS)) or decision
        return replace(event, decision={**decision, WAS_UNCOUNTED: True})

    async def wait_counted(self, event: HookEvent) -> None:
        """Wait until a prompt's hook can have the count that it has missed; for any other prompt, until cancelled."""
        prompt = event.session, event.at_ms
        tries = self._recounted.count(prompt)
        if tries >= RECOUNTS_MAX or {UNCOUNTED, MISSED_COUNT}.isdisjoint(event.decision or {}):
            await trio.sleep_forever()
        self._recounted.append(prompt)
        await trio.sleep(2**tries - 1)
        await self._is_within_limits(event)

    async def _is_within_limits(self, event: HookEvent) -> bool:
        """Make the count that a hook has missed, however long that takes."""
        missed = mapping((event.decision or {}).get(MISSED_COUNT))
        reply = await self.respond(replace(event, name=COUNT, tool_input=missed))
        return reply.verdict == "allow" and (reply.tool_input or {}).get("lines") == missed.get("lines")

    def _count(self, event: HookEvent, lines: list[dict[str, Any]], project: str | None) -> list[dict[str, Any]]:
        texts = [line["text"] for line in lines]
        question = replace(event, name=COUNT, tool_input={"lines": texts, "project": project})
        count = trio.from_thread.run(self.respond, question).tool_input or {}
        return with_uncounted(count.get("reached", []), texts, count.get("lines", ()))


def check_event(gate_dir: str, event: HookEvent, count: Count | None = None) -> dict[str, Any]:
    """Have the gate decide about the call of an event, without remembering anything; blocks."""
    from node.hooks.gate.check import check_call
    from node.hooks.gate.compiled import read_compiled

    return check_call(
        gate_dir,
        read_compiled(gate_dir),
        agent=event.agent,
        session=event.session,
        cwd=event.cwd,
        tool=event.tool,
        tool_input=dict(event.tool_input),
        remember=False,
        count=count,
    )
