"""Reads the excerpts around observations from the transcripts, so that no output or message has to be stored."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress

from hive.distil.excerpts import AGENT, PERSON, STEPS_AFTER, STEPS_BEFORE, Excerpt, Step
from hive.observation.corrections import typed_part
from hive.shell.pattern import tool_name
from hive.unit import FAILURE
from mesh.base.db import Connection
from node.base.agents.calls import diff_of
from node.base.agents.formats import sessions_of
from node.base.agents.transcript import BadLine, Kind, Row, ToolCall
from node.sessions.transcripts import store
from node.sessions.transcripts.failures_and_corrections import Stored, topic_key
from node.sessions.transcripts.reader import each_row
from node.sessions.transcripts.stored_text import persons_words
from node.sessions.transcripts.transcript_state import PENDING_MAX


def read_excerpts(connection: Connection, observations: Iterable[Stored]) -> dict[bytes, Excerpt]:
    """Return the excerpts by the ``source`` of their observations; one whose transcript is gone has none. Blocks."""
    sessions: dict[store.Key, list[Stored]] = {}
    for one in observations:
        sessions.setdefault((one.agent, one.session), []).append(one)
    found: dict[bytes, Excerpt] = {}
    for (agent, session), wanted in sessions.items():
        files = [store.main_position(connection, agent, session), *store.helper_positions(connection, agent, session)]
        for file in filter(None, files if sessions_of(agent).roots else ()):
            period_ms = range(file.state.first_ms or 0, file.last_ms + 1)
            if inside := [one for one in wanted if one.source not in found and one.at_ms in period_ms]:
                with suppress(OSError, BadLine):
                    found |= _excerpts(steps_of(each_row(agent, file.path)), inside)
    return found


def _excerpts(steps: Iterable[Step], wanted: Sequence[Stored]) -> dict[bytes, Excerpt]:
    found: dict[bytes, Excerpt] = {}
    before: deque[Step] = deque(maxlen=STEPS_BEFORE)
    for step in steps:
        growing = [one for one in found.values() if one.cause and len(one.around) < STEPS_AFTER]
        if not growing and len(found) == len(wanted):
            break
        for excerpt in growing:
            excerpt.add_later(step)
        for one in (one for one in wanted if one.at_ms == step.at_ms and one.source not in found):
            if one.category != FAILURE and step.tool == PERSON:
                found[one.source] = Excerpt(step, list(before))
            elif one.category == FAILURE and (causes := step.causes()):
                by_key = {topic_key(one.project, FAILURE, one.tool, cause.pattern): cause for cause in causes}
                # An older version has stored other keys.
                found[one.source] = Excerpt(step, [], by_key.get(one.topic or b"", causes[0]))
        before.append(step)
    return found


def steps_of(rows: Iterable[Row]) -> Iterator[Step]:
    """Convert the events of a transcript to messages and finished calls."""
    calls: dict[str, ToolCall] = {}
    for row in rows:
        at_ms = row.at_ms or 0
        if words := typed_part(persons_words(row)):
            yield Step(at_ms, PERSON, words)
        elif row.text and row.kind is Kind.REPLY:
            yield Step(at_ms, AGENT, row.text)
        calls.update((call.call_id, call) for call in row.calls)
        while len(calls) > PENDING_MAX:
            del calls[next(iter(calls))]
        for result in row.results:
            call = calls.pop(result.call_id, None)
            if row.kind is Kind.RAN and row.text:  # Codex gives the calls of a script other ids.
                call = ToolCall(result.call_id, "Bash", row.text)
            elif row.edited and call is None:
                call = ToolCall(result.call_id, "Edit", " ".join(row.edited), edits=row.edited)
            if call is not None and (result.complete or result.blocked or result.verdict == "deny"):
                edits = bool(call.edits) and not result.failed
                output = (diff_of(call.tool, call.input) or "") if edits else result.output
                yield Step(at_ms, tool_name(call.tool), call.subject, output, result.failed, edits)
            if result.feedback:
                yield Step(at_ms, PERSON, result.feedback)
