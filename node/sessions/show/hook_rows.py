"""Latest hook events of each session in the form of transcript rows, for sessions whose transcript cannot be read.

They are kept in memory only, and redacted when they are shown, like the rows of a transcript.
"""

from __future__ import annotations

import dataclasses
import itertools
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from msgspec.structs import replace

from mesh.base.recent import put_newest
from node.base.agents.calls import tool_call
from node.base.agents.transcript import NAME_CHARS_MAX, Kind, Row, ToolCall, ToolResult
from node.base.messages.sessions import ARGUMENTS_MAX
from node.hooks.event import HookEvent
from node.sessions.show.turns import argument_text
from node.sessions.transcripts.store import Key

SESSIONS_MAX = 32
"""Sessions whose hook events are kept for their turns; beyond it those of the least recently active are dropped."""
ROWS_MAX = 100
"""Hook events that are kept for the turns of one session; older ones are dropped."""
CHARS_MAX = 3_000
"""Characters of the text or the arguments of one such event; the rest is cut off."""
_KINDS = {"UserPromptSubmit": Kind.PROMPT, "Stop": Kind.REPLY, "SubagentStop": Kind.REPLY, "StopFailure": Kind.ENDED}


class HookRows:
    """The rows of this machine's sessions."""

    def __init__(self) -> None:
        self._rows: dict[Key, deque[Row]] = {}

    def observe(self, event: HookEvent) -> None:
        """Keep an event if it is part of the conversation."""
        key, row = (event.agent, event.session), _row_of(event)
        if row is not None:
            rows = self._rows.get(key) or deque(maxlen=ROWS_MAX)
            rows.append(row)
            put_newest(self._rows, key, rows, SESSIONS_MAX)

    def rows(self, agent: str, session: str, subagent: str = "") -> list[Row]:
        """Return the rows of a session itself, or of the sub-agent with this id, oldest first."""
        found = (row for row in self._rows.get((agent, session), ()) if (row.subagent or "") == subagent)
        return list(_joined(sorted(found, key=lambda row: row.at_ms or 0)))


def _joined(rows: Iterable[Row]) -> Iterator[Row]:
    """Keep each call only in the first of its events; one without an id belongs to the open call with its tool and
    subject.
    """
    open_calls: list[ToolCall] = []
    for number, row in enumerate(rows):
        if not row.calls:
            if row.kind is Kind.PROMPT:
                open_calls.clear()
            yield row
            continue
        new = row.calls[0]
        known = next((call for call in reversed(open_calls) if _is_same(call, new)), None)
        call = known or dataclasses.replace(new, call_id=new.call_id or f"event {number}")
        open_calls = [other for other in open_calls if other is not call] + ([] if row.results else [call])
        results = tuple(dataclasses.replace(result, call_id=call.call_id) for result in row.results)
        yield replace(row, calls=() if known else (call,), results=results)


def _is_same(call: ToolCall, new: ToolCall) -> bool:
    return call.call_id == new.call_id if new.call_id else call.tool == new.tool and new.subject in ("", call.subject)


def _row_of(event: HookEvent) -> Row | None:
    row, text = Row(Kind.REPLY, event.at_ms, subagent=event.subagent), _start(event.text, CHARS_MAX)
    if event.name in _KINDS:
        return replace(row, kind=_KINDS[event.name], text=text, final=True, failed=event.name == "StopFailure")
    call = tool_call(event.call_id, event.tool, _arguments(event.tool_input))
    if call.question:  # Its words are in a list, which the kept arguments have only as text.
        call = dataclasses.replace(call, subject=tool_call("", event.tool, dict(event.tool_input)).subject)
    if event.name in ("PreToolUse", "PermissionRequest"):
        denied = (event.decision or {}).get("verdict") == "deny"
        return replace(
            row,
            calls=(call,),
            results=(ToolResult(call.call_id, failed=True, text="denied by the gate"),) if denied else (),
        )
    if event.name in ("PostToolUse", "PostToolUseFailure"):
        return replace(
            row, calls=(call,), results=(ToolResult(event.call_id, failed=event.name != "PostToolUse", text=text),)
        )
    if event.name == "SubagentStart":
        # The event does not say which call started the sub-agent, so it is a part of its own.
        call = ToolCall(event.subagent, event.name, event.subagent_type)
        return Row(Kind.REPLY, event.at_ms, calls=(call,), results=(ToolResult(call.call_id, subagent=event.subagent),))
    return None


def _arguments(given: Mapping[str, Any]) -> dict[str, Any]:
    share = CHARS_MAX // max(1, min(len(given), ARGUMENTS_MAX))
    pairs = itertools.islice(given.items(), ARGUMENTS_MAX)
    return {name[:NAME_CHARS_MAX]: _start(argument_text(value), share) for name, value in pairs}


def _start(text: str, chars_max: int) -> str:
    """Cut a text between words, because redaction does not recognise half a secret."""
    if len(text) <= chars_max:
        return text
    return text[: max(text.rfind(" ", 0, chars_max), text.rfind("\n", 0, chars_max)) + 1] + "…"
