"""Reads the conversations of this machine's sessions on request: from the transcript, else from what the hooks
reported.
"""

from __future__ import annotations

import heapq
import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain, takewhile
from typing import Any

import trio

from hive.redaction.redact import redact_secrets, strip_hidden
from mesh.base.db import Database
from node.base.agents.formats import sessions_of
from node.base.agents.prompt_text import as_written
from node.base.agents.transcript import PROSE_CHARS_MAX, BadLine, Kind, Row, one_line
from node.base.messages.sessions import PARTS_MAX, SESSIONS_NAMED_MAX, TIME_MS_MAX, KnownSession, TurnPart
from node.sessions.show import detail
from node.sessions.show.hook_rows import HookRows
from node.sessions.show.turns import last_parts, whole_output
from node.sessions.transcripts import store
from node.sessions.transcripts.lineage import Inherited, Lineage, read_lineage
from node.sessions.transcripts.reader import ReadLines, each_line, each_row, last_rows
from node.sessions.transcripts.sandbox_home import SandboxSession
from node.sessions.transcripts.stored_paths import revealed
from node.sessions.transcripts.transcript_state import Redact
from node.sessions.transcripts.workspace import read_identified_place
from node.sessions.watcher import Watcher

TAIL_BYTES_MAX = 16 << 20
"""Bytes read from the end of a transcript for its last turns, if the last megabyte has too few; older turns are left
out.
"""
SUBAGENTS_MAX = 200
"""Sub-agents of a session whose conversations can be shown, the most recently active."""
REWRITTEN_ROWS_MAX = 256
"""Events that are held back because Gemini CLI may write their message again; a later version is left out."""
PASSED_IDS_MAX = 200_000
"""Messages that are remembered as read; then all are forgotten, and one that is written again appears twice."""
_FIRST_TAIL_BYTES = 1 << 20
_OPEN_STATES = {"ended": "interrupted", "your_turn": "done"}
"""State of a turn whose end was not written, by the status of its session; with any other it is running."""


@dataclass(frozen=True, slots=True)
class Source:
    """Where a conversation is read.

    Attributes:
        paths: Its own transcripts.
        instead: What hooks or its task say of it, in case those have nothing.
        prompt: The prompt of its task, as the user gave it.
        lineage: Empty until :meth:`Conversations.with_lineage` has read it.
    """

    agent: str
    paths: list[str]
    subagents: list[store.Subagent] = field(default_factory=list)
    instead: list[Row] = field(default_factory=list)
    prompt: str = ""
    in_sandbox: bool = False
    lineage: Lineage = field(default_factory=Lineage)

    def marked(self, part: TurnPart) -> TurnPart:
        """Mark a part that was rewound."""
        return replace(part, rewound=True) if self.lineage.is_rewound(part.at_ms) else part

    def as_given(self, row: Row) -> Row:
        """Remove the notes and lessons that the worker adds to a task's prompt; a search would find them in all."""
        if self.prompt and row.kind is Kind.PROMPT and row.text.startswith(f"{self.prompt}\n\n"):
            row.text = self.prompt
        if row.kind is Kind.PROMPT:
            row.text = as_written(row.text)
        return row

    def rows(self, read: ReadLines | None = None) -> Iterator[Row]:
        """Return its events, oldest first; the iterator blocks, and parses only the lines that ``read`` chooses."""
        if not self.paths:
            return iter(self.instead)
        inherited = (_inherited_rows(self.agent, one) for one in self.lineage.inherited)
        return map(self.as_given, chain(*inherited, _all_rows(self.agent, self.paths, read)))


@dataclass(frozen=True, slots=True)
class Conversations:
    """The conversations of this machine.

    Attributes:
        database: ``sessions.db``.
        redact: Removes secrets and personal data from a text; called in a worker thread.
    """

    database: Database
    watcher: Watcher
    redact: Redact
    hook_rows: HookRows = field(default_factory=HookRows)

    def find(self, prefix: str, listed: Iterable[str]) -> tuple[str, store.SessionRow | None]:
        """Return the whole id of a listed or stored session, and its row in the database if it has one.

        Raises:
            Usage: No session, or several, have an id with this prefix.
        """
        ids = sorted(session for session in listed if session.startswith(prefix))
        stored = detail.pick(self.database.reader, prefix, ids)
        return stored.session if stored else ids[0], stored

    def stored_project(self, agent: str, session: str) -> str | None:
        """Return the project that a session had when its transcript was last read."""
        position = store.main_position(self.database.reader, agent, session)
        return position.state.project if position else None

    def known(self, row: store.SessionRow) -> KnownSession:
        """Return the facts of a stored session, without secrets."""
        position = store.main_position(self.database.reader, row.agent, row.session)
        project, title = (position.state.project, position.state.title) if position else (None, None)
        return KnownSession(
            row.agent,
            row.session,
            one_line(self.redact(project), 64) if project else None,
            one_line(title, 120) if title else None,
            min(row.last_ms, TIME_MS_MAX),
        )

    async def identified(self, known: KnownSession) -> KnownSession:
        """Add the identity of the repository in which a stored session began, if that is still there."""
        position = store.main_position(self.database.reader, known.agent, known.session)
        if position is None:
            return known
        folder = position.state.folder or ""
        place = await trio.to_thread.run_sync(lambda: read_identified_place(revealed(folder)), abandon_on_cancel=True)
        return replace(known, repository=place.repository)

    def known_as(self, prefix: str) -> list[KnownSession]:
        """List the stored sessions whose id has a prefix; only the one whose id it is, if there is one."""
        rows = store.sessions_like(self.database.reader, prefix, SESSIONS_NAMED_MAX)
        found = [*map(self.known, rows), *(one.known for one in self.sandboxed(prefix))]
        return [one for one in found if one.session == prefix] or found[:SESSIONS_NAMED_MAX]

    def sandboxed(self, prefix: str) -> list[SandboxSession]:
        """List the sessions of sandboxes and tasks whose id has a prefix; none takes the place of a stored one."""
        found: dict[str, SandboxSession] = {}
        for one in (one for find in self.watcher.in_sandboxes for one in find(prefix)):
            if store.session_row(self.database.reader, one.known.agent, one.known.session) is None:
                found.setdefault(one.known.session, one)
        return list(found.values())

    async def source(self, agent: str, session: str) -> Source:
        """Find the transcripts of a session; the sub-agents of a stored one are left out."""
        paths, heard = self._paths(agent, session), self.hook_rows.rows(agent, session)
        for kept in () if paths else self.sandboxed(session):
            if (kept.known.agent, kept.known.session) == (agent, session):
                positions = await trio.to_thread.run_sync(kept.transcripts)
                prompt = (
                    [Row(Kind.PROMPT, kept.since_ms, text=as_written(kept.prompt)[:PROSE_CHARS_MAX])]
                    if kept.prompt
                    else []
                )
                subagents = store.as_subagents(one for one in positions if one.helper)
                own = [one.path for one in positions if not one.helper]
                return Source(
                    agent, own[: detail.FILES_MAX], subagents, heard or prompt, kept.prompt.strip(), in_sandbox=True
                )
        return Source(agent, paths, instead=heard)

    async def with_lineage(self, source: Source) -> Source:
        """Add its rewinds to a source, and the history of a fork."""
        read = partial(read_lineage, source.agent, source.paths, in_sandbox=source.in_sandbox)
        return replace(source, lineage=await trio.to_thread.run_sync(read))

    async def describe(self, agent: str, session: str) -> dict[str, Any]:
        """Return the fields of ``session show --json`` that only the session's own machine knows."""
        found = await self.watcher.session_detail(session, [session]) or {}
        return found | {"recent": found.get("recent") or await self.recent_events(agent, session)}

    async def recent_events(self, agent: str, session: str) -> list[dict[str, Any]]:
        """Return the latest events of a session, one line each."""
        source = await self.source(agent, session)
        path = self._path(agent, session) or next(iter(source.paths), None)
        found = await trio.to_thread.run_sync(detail.recent_events, agent, path, self.redact) if path else []
        return found or detail.events_of(source.instead, self.redact)

    async def last_parts(
        self, agent: str, session: str, subagent: str, count: int, output_of: str = ""
    ) -> list[TurnPart]:
        """Return the last parts of a conversation, oldest first.

        Only secrets are masked: the owner copies commands from it, and ``/home/deploy`` is not ``~``.

        Args:
            agent: Name of the agent.
            session: Id of the session.
            subagent: Start of the id of one of its sub-agents; empty for the session's own conversation.
            count: Number of parts.
            output_of: Id of a call, whose whole result is returned instead, in pieces.
        """
        source = await self.source(agent, session)
        if not subagent:
            source = await self.with_lineage(source)
        subagents = source.subagents or store.subagents_of(self.database.reader, agent, session, SUBAGENTS_MAX)
        listed = (*self.watcher.listed(), *self.watcher.of_tasks())
        status = next((s.body.status for s in listed if s.body.key == (agent, session)), "ended")
        paths = _subagent_paths(subagents, subagent) if subagent else source.paths
        if output_of:
            events = chain.from_iterable(each_row(agent, path) for path in paths) if subagent else source.rows()
            try:
                return await trio.to_thread.run_sync(whole_output, events, output_of, _without_secrets)
            except (OSError, BadLine):
                return []
        read = partial(_read_rows, agent, paths, count, source.lineage.inherited, helper=bool(subagent))
        rows = list(map(source.as_given, await trio.to_thread.run_sync(read)))
        if not _parts_in(rows):
            rows = self.hook_rows.rows(agent, session, subagent) if subagent else source.instead
        started = {one.state.started_in: one.id for one in subagents if one.state.started_in}
        build = partial(
            last_parts, rows, started, _without_secrets, count=count, open_state=_OPEN_STATES.get(status, "running")
        )
        return list(map(source.marked, await trio.to_thread.run_sync(build)))

    async def last_plan(self, agent: str, session: str) -> str:
        """Return the plan that a session has proposed since its last prompt, not redacted; or an empty text."""
        source = await self.source(agent, session)
        rows = await trio.to_thread.run_sync(partial(_read_rows, agent, source.paths, 3, helper=False))
        return next((row.plan for row in reversed(rows) if row.plan or row.kind is Kind.PROMPT), "")

    async def recent_plans(self, agent: str, session: str) -> list[str]:
        """Return the plans in the last turns of a session, oldest first and not redacted."""
        source = await self.source(agent, session)
        rows = await trio.to_thread.run_sync(partial(_read_rows, agent, source.paths, PARTS_MAX, helper=False))
        return [row.plan for row in rows if row.plan]

    def _path(self, agent: str, session: str) -> str | None:
        return store.main_path(self.database.reader, agent, session)

    def _paths(self, agent: str, session: str) -> list[str]:
        """Return the files of a conversation; Gemini CLI can begin another one when it resumes, Codex does at a rewind,
        and those of other agents are copies.
        """
        spans_files = sessions_of(agent).spans_files
        files = store.files_of(self.database.reader, agent, session, detail.FILES_MAX) if spans_files else []
        paths = [*(path for path, helper, *_, gone_ms in files if not (helper or gone_ms)), self._path(agent, session)]
        # Archived or compressed, a file keeps its name, which begins with its time.
        by_name = {os.path.basename(path).removesuffix(".zst"): path for path in paths if path}
        return [by_name[name] for name in sorted(by_name)]


def _without_secrets(text: str) -> str:
    return redact_secrets(strip_hidden(text))


def _all_rows(agent: str, paths: list[str], read: ReadLines | None = None) -> Iterator[Row]:
    files = [each_row(agent, path, read) for path in paths]
    rows = (row for row in heapq.merge(*files, key=lambda row: row.at_ms or 0) if not row.helper)
    return _last_versions(rows) if sessions_of(agent).rewrites else rows


def _inherited_rows(agent: str, inherited: Inherited) -> Iterator[Row]:
    def read(path: str) -> Iterator[bytes]:
        return (line for _, line in takewhile(lambda found: found[0] < inherited.end_bytes, each_line(path)))

    return each_row(agent, inherited.path, read)


def _last_versions(rows: Iterable[Row]) -> Iterator[Row]:
    """Yield each message once, at the place of its first version."""
    held: dict[str | int, Row] = {}
    passed: set[int] = set()
    for at, row in enumerate(rows):
        if not row.message_id or hash(row.message_id) not in passed:
            held[row.message_id or at] = row
        if len(held) > REWRITTEN_ROWS_MAX:
            oldest = held.pop(next(iter(held)))
            if len(passed) >= PASSED_IDS_MAX:
                passed.clear()
            passed.add(hash(oldest.message_id))
            yield oldest
    yield from held.values()


def _subagent_paths(subagents: list[store.Subagent], prefix: str) -> list[str]:
    found = [one for one in subagents if one.id == prefix] or [one for one in subagents if one.id.startswith(prefix)]
    return [found[0].path] if len(found) == 1 else []


def _read_rows(
    agent: str, paths: list[str], count: int, inherited: Sequence[Inherited] = (), *, helper: bool
) -> list[Row]:
    """Read enough of a transcript's end for a number of parts; older agents wrote their sub-agents' lines into the same
    file.
    """
    files = [*inherited, *((path, sys.maxsize) for path in paths)]
    for bytes_max in (_FIRST_TAIL_BYTES, TAIL_BYTES_MAX):
        tails = (last_rows(agent, path, bytes_max // len(files), end_bytes) for path, end_bytes in files)
        rows = [row for tail in tails for row in tail if helper or not row.helper]
        if _parts_in(rows) >= count:
            break
    if len(paths) > 1:
        return sorted(
            {row.message_id or at: row for at, row in enumerate(rows)}.values(), key=lambda row: row.at_ms or 0
        )
    return rows


def _parts_in(rows: Iterable[Row]) -> int:
    return sum(bool(row.text) + len(row.calls) for row in rows if row.kind in (Kind.PROMPT, Kind.REPLY))
