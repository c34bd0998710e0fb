"""Database ``sessions.db``: read positions of transcripts, token usage, and the user's answers not yet stored by the
hive.

The new position in a transcript is stored in one transaction with the results of the lines before it, so after a crash
a reading is either complete or repeated. A reply counts once, for the session where it was read first, even if other
files repeat it. Of several records of one reply the one with the most output tokens counts, so the order of reading
does not matter.
"""

from __future__ import annotations

import functools
import hashlib
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from operator import attrgetter, itemgetter
from typing import Any

from hive.unit import Outcome
from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.db import Connection
from node.base.agents.formats import sessions_of
from node.base.agents.pricing import PRICES, ModelTotal, cost_of
from node.base.agents.transcript import Kind, TokenUsage, fit
from node.sessions.transcripts import failures_and_corrections, schema
from node.sessions.transcripts.stored_paths import concealed, revealed
from node.sessions.transcripts.transcript_state import STATE_BYTES_MAX, VERSION, TranscriptState
from node.sessions.transcripts.workspace import read_place

KEEP_D = 90
"""Days that sessions without transcripts, and answers that the hive has stored, are kept in the database."""
DECISIONS_MAX = 10_000
"""Answers by the user waiting to be stored by the hive; beyond it the oldest are dropped."""
LIVE_MS = 3_600_000
"""Age up to which the outcome of a call is passed on although no person answered it."""
DAY_MS = 86_400_000
Key = tuple[str, str]
"""Names of an agent and its session."""

SCHEMA = schema.SCHEMA


@dataclass(slots=True)
class ReadPosition:
    """Position up to which a transcript has been read, with data to recognise a replaced file.

    Attributes:
        size: Size of the file if it was read to its end, else the offset, so that the rest is noticed.
        skipping: The offset is inside a line that is too long.
        head: Hash of the first ``head_bytes`` bytes.
        tail: Hash of the last bytes before the offset.
        last_ms: Time of the newest line, or the file's modification time.
    """

    path: str
    agent: str
    session: str
    helper: bool
    device: int
    inode: int
    size: int
    mtime_ns: int
    offset: int
    skipping: bool
    head_bytes: int
    head: bytes
    tail: bytes
    bad: int
    oversized: int
    last_ms: int
    state: TranscriptState


@dataclass(frozen=True, slots=True)
class PromptDecision:
    """The user's answer to an agent's permission prompt on this machine.

    Attributes:
        source_id: 16 bytes that identify the tool call, so that copies of a transcript do not count twice.
        subject: The command, file path or URL, redacted.
        verdict: ``approve`` or ``deny``.
        errors: Number of recent errors before the call.
        former_id: The source id under which an older version may have stored it.
    """

    source_id: bytes
    agent: str
    session: str
    project: str
    cwd: str
    tool: str
    subject: str
    verdict: str
    at_ms: int
    call_id: str = ""
    branch: str = ""
    cost_micro: int | None = None
    errors: int | None = None
    outcome: Outcome = ""
    former_id: bytes = b""


@dataclass(frozen=True, slots=True)
class FileReading:
    """Result of reading one file, ready to be stored.

    Attributes:
        fresh: The file was read from its start, because it is new or was replaced.
        usages: One record for each reply.
        times: Time of each reply, by its id.
        more: The file was not read to its end.
        counted_elsewhere: Ids of the replies of another machine that reads the same file.
    """

    position: ReadPosition
    fresh: bool
    usages: tuple[TokenUsage, ...]
    decisions: tuple[PromptDecision, ...]
    seen: Sequence[failures_and_corrections.Stored] = ()
    outcomes: Sequence[failures_and_corrections.CallOutcome] = ()
    times: Mapping[str, int] = field(default_factory=dict)
    more: bool = False
    counted_elsewhere: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class SessionRow:
    """Totals of one session over all its transcripts."""

    agent: str
    session: str
    last_ms: int
    helpers: int
    bad: int


@dataclass(frozen=True, slots=True)
class Subagent:
    """A sub-agent of a session, at any depth.

    Attributes:
        id: Empty if an older version stored its state, until its transcript is read again.
        parent: Id of the sub-agent that started it; None if the session itself did.
        path: Its transcript.
        ended_ms: Time when it finished or was stopped; None if its transcript ends in the middle of its work.
    """

    id: str
    parent: str | None
    path: str
    last_ms: int
    ended_ms: int | None
    state: TranscriptState


_Reply = tuple[bytes, int, ReadPosition, TokenUsage]
"""Key of a reply, id and position of its file, and its usage."""


@dataclass(frozen=True, slots=True)
class StoredSubagent:
    """A sub-agent with a transcript of its own.

    Attributes:
        id: The agent's id of it, as in the ``agent_id`` of hook events.
        parent: Id of the sub-agent that started it; None if the session did.
        kind: The agent's name for its role, such as ``Explore``.
        seen: State of its transcript.
        ended: Its files say that it has finished or was stopped.
    """

    id: str
    parent: str | None
    kind: str | None
    title: str | None
    seen: TranscriptState
    ended: bool


@dataclass(frozen=True, slots=True)
class StoredSession:
    """A session as stored in the database.

    Attributes:
        seen: State of the session's own transcript.
        deleted: The transcript file does not exist any more.
        subagents: The most recently active sub-agents that have a transcript.
        sandboxed: It was read from the home of a sandbox, and is not in the database.
    """

    agent: str
    session: str
    seen: TranscriptState
    totals: tuple[ModelTotal, ...]
    last_active_ms: int
    helpers: int
    bad_lines: int
    deleted: bool
    subagents: tuple[StoredSubagent, ...] = ()
    sandboxed: bool = False


def source_id(agent: str, call_id: str) -> bytes:
    """Return the id of a decision, derived from its tool call, so that copies of a transcript do not count twice."""
    return hashlib.blake2b(f"{agent}\0{call_id}".encode(errors="replace"), digest_size=16).digest()


def message_key(agent: str, session: str, message_id: str) -> bytes:
    """Return the key of a reply: a hash of its id, and of the session only for a running total."""
    scope = session if message_id == "total" else ""
    return hashlib.blake2b(f"{agent}\0{scope}\0{message_id}".encode(errors="replace"), digest_size=16).digest()


_ESCAPED = re.compile(r"\\udc([89a-f][0-9a-f])")


def stored_path(path: str) -> str:
    r"""Return a path as SQLite can store it: a byte that is not UTF-8, such as 0xE9, becomes ``\udce9``."""
    return concealed(path).encode(errors="backslashreplace").decode()


def _restored(stored: str) -> str:
    """Return the path that :func:`stored_path` converted."""
    return revealed(_ESCAPED.sub(lambda byte: chr(0xDC00 + int(byte[1], 16)), stored) if "\\udc" in stored else stored)


_POSITION_COLUMNS = (
    "path, agent, session, helper, device, inode, size, mtime_ns, offset, skipping, head_bytes, head, tail, bad, "
    "oversized, last_ms, fold"
)
_PUT_FILE = (
    f"INSERT INTO files({_POSITION_COLUMNS}) VALUES({','.join('?' * 17)}) ON CONFLICT(path) DO UPDATE SET "
    + ", ".join(f"{name}=excluded.{name}" for name in _POSITION_COLUMNS.split(", "))
    + ", gone_ms=NULL"
)
_PLAIN_FIELDS = attrgetter(*_POSITION_COLUMNS.split(", ")[1:-1])
"""Gets the fields of a position that are stored as they are: all but its path and its state."""


@functools.lru_cache(256)
def decode_state(stored: bytes) -> TranscriptState:
    """Decode a state; those of a session's sub-agents are loaded again whenever one of them changes."""
    state = decode_untrusted(TranscriptState, stored, bytes_max=STATE_BYTES_MAX)
    if "<" not in f"{state.cwd}{state.folder}{state.project}":
        return state
    cwd, folder = (path and revealed(path) for path in (state.cwd, state.folder))
    return replace(
        state,
        cwd=cwd,
        folder=folder,
        project=read_place(folder).project if "<" in (state.project or "") else state.project,
    )


def encode_state(state: TranscriptState) -> bytes:
    """Encode a state, without the secrets in its paths."""
    names = [state.cwd, state.folder, state.project]
    cwd, folder, project = stored = [name and fit(concealed(name), 4_096) for name in names]
    return encode(state if stored == names else replace(state, cwd=cwd, folder=folder, project=project))


def stored_project(state: TranscriptState) -> str | None:
    """Return the name of a session's project without secrets."""
    return state.project and concealed(state.project)


def _position(row: Sequence[object]) -> ReadPosition:
    values = list(row)
    assert isinstance(values[0], str)
    assert isinstance(values[16], bytes)
    values[0], values[3], values[9] = _restored(values[0]), bool(values[3]), bool(values[9])
    try:
        values[16] = decode_state(values[16])
    except Malformed:
        values[16], values[8], values[10] = TranscriptState(), 0, 0
    return ReadPosition(*values)  # type: ignore[arg-type]


def position_of(connection: Connection, path: str) -> ReadPosition | None:
    """Return the read position of a file; if the stored state cannot be decoded, the file is read again
    from the start.
    """
    row = connection.execute(f"SELECT {_POSITION_COLUMNS} FROM files WHERE path=?", (stored_path(path),)).get
    return _position(row) if row else None


def is_unread(connection: Connection, path: str) -> bool:
    """Return whether nothing of a file has been read, or an upgrade has reset it."""
    return not connection.execute("SELECT size FROM files WHERE path=?", (stored_path(path),)).get


def position_by_inode(connection: Connection, device: int, inode: int) -> ReadPosition | None:
    """Return the read position of a file by its inode, in case it was renamed."""
    row = connection.execute(
        f"SELECT {_POSITION_COLUMNS} FROM files WHERE inode=? AND device=? LIMIT 1", (inode, device)
    ).get
    return _position(row) if row else None


def known_files(connection: Connection) -> Iterator[tuple[str, int, int, int]]:
    """List the files that still exist: path, size, mtime_ns, inode."""
    rows = connection.execute("SELECT path, size, mtime_ns, inode FROM files WHERE gone_ms IS NULL")
    return ((_restored(path), *rest) for path, *rest in rows)


def misfiled(connection: Connection) -> dict[str, str]:
    """Map the second id in a rollout's name, which versions up to 0.7.0 took for a session of its own, to the file."""
    rows = connection.execute(
        "SELECT session, path FROM files WHERE gone_ms IS NULL AND NOT helper AND instr(path, '/rollout-') "
        "AND instr(path, '_' || session || '.jsonl')"
    )
    return {session: _restored(path) for session, path in rows}


def sessions_with_file(connection: Connection, prefix: str, limit: int) -> list[SessionRow]:
    """List the sessions that have a file whose second id has a prefix; those versions printed it as the session's."""
    rows = connection.execute(
        "SELECT DISTINCT agent, session, sessions.last_ms, helpers, sessions.bad FROM files JOIN sessions "
        "USING(agent, session) WHERE id IN (SELECT id FROM files INDEXED BY sqlite_autoindex_files_1 "
        "WHERE instr(path, '_' || ?1)) AND instr(path, session || '_' || ?1) LIMIT ?2",
        (prefix, limit),
    )
    return [SessionRow(*row) for row in rows]


def main_position(connection: Connection, agent: str, session: str) -> ReadPosition | None:
    """Return the read position of a session's own transcript: an existing one if possible, else the newest.

    A session of which only helpers' transcripts were ever read has the position of one of those.
    """
    row = connection.execute(
        f"SELECT {_POSITION_COLUMNS} FROM files WHERE agent=? AND session=? ORDER BY helper, gone_ms IS NULL DESC, "
        "last_ms DESC LIMIT 1",
        (agent, session),
    ).get
    return _position(row) if row else None


def main_path(connection: Connection, agent: str, session: str) -> str | None:
    """Return the path of a session's own transcript, chosen like its position, whose state takes long to decode."""
    path = connection.execute(
        "SELECT path FROM files WHERE agent=? AND session=? AND NOT helper ORDER BY gone_ms IS NULL DESC, last_ms DESC "
        "LIMIT 1",
        (agent, session),
    ).get
    return _restored(path) if path else None


def helper_positions(connection: Connection, agent: str, session: str) -> Iterator[ReadPosition]:
    """Yield the read positions of the transcripts of a session's sub-agents."""
    query = f"SELECT {_POSITION_COLUMNS} FROM files WHERE agent=? AND session=? AND helper"
    return map(_position, connection.execute(query, (agent, session)).fetchall())


def files_of(
    connection: Connection, agent: str, session: str, limit: int
) -> list[tuple[str, bool, int, int, int, int, int | None]]:
    """List a session's files, its own first: path to display, helper, size, offset, bad, oversized, gone_ms."""
    rows = connection.execute(
        "SELECT path, helper, size, offset, bad, oversized, gone_ms FROM files WHERE agent=? AND session=? ORDER BY "
        "helper, path LIMIT ?",
        (agent, session, limit),
    )
    return [(row[0], bool(row[1]), *row[2:]) for row in rows]


def subagents_of(connection: Connection, agent: str, session: str, limit: int) -> list[Subagent]:
    """List the sub-agents of a session whose transcripts exist, the most recently active first."""
    rows = connection.execute(
        f"SELECT {_POSITION_COLUMNS} FROM files WHERE id IN "
        "(SELECT id FROM files WHERE agent=? AND session=? AND helper=1 AND gone_ms IS NULL ORDER BY last_ms DESC "
        "LIMIT ?) ORDER BY last_ms DESC",
        (agent, session, limit),
    )
    return as_subagents(map(_position, rows))


def as_subagents(positions: Iterable[ReadPosition]) -> list[Subagent]:
    """Describe sub-agents by the read positions of their transcripts."""
    return [
        Subagent(
            state.subagent or "",
            state.started_by,
            found.path,
            found.last_ms,
            found.last_ms if _has_ended(state) else None,
            state,
        )
        for found in positions
        if (state := found.state).subagent is not None or state.version != VERSION
    ]


def _has_ended(subagent: TranscriptState) -> bool:
    """Return whether a sub-agent is done; its last reply does not always say that it is the last."""
    return (
        subagent.turn_over
        or subagent.event == Kind.LIMIT
        or (subagent.closed and subagent.event == Kind.REPLY and not subagent.open_calls)
    )


def _sessions(connection: Connection, condition: str, *values: str | int) -> list[SessionRow]:
    rows = connection.execute(f"SELECT agent, session, last_ms, helpers, bad FROM sessions WHERE {condition}", values)
    return [SessionRow(*row) for row in rows]


def session_row(connection: Connection, agent: str, session: str) -> SessionRow | None:
    """Return one session, or None."""
    return next(iter(_sessions(connection, "agent=? AND session=?", agent, session)), None)


def sessions_since(connection: Connection, since_ms: int, limit: int) -> list[SessionRow]:
    """List the sessions active since a time, newest first."""
    return _sessions(connection, "last_ms>=? ORDER BY last_ms DESC LIMIT ?", since_ms, limit)


def sessions_before(connection: Connection, last: SessionRow | None, limit: int) -> list[SessionRow]:
    """List the next page of all sessions, newest first, given the last row of the page before."""
    condition = "(last_ms, agent, session) < (?, ?, ?) ORDER BY last_ms DESC, agent DESC, session DESC LIMIT ?"
    start = (last.last_ms, last.agent, last.session) if last else (1 << 62, "", "")
    return _sessions(connection, condition, *start, limit)


def sessions_like(connection: Connection, prefix: str, limit: int) -> list[SessionRow]:
    """List the sessions whose id has a prefix: one with just that id, then the newest first."""
    condition = "substr(session, 1, ?1)=?2 ORDER BY session=?2 DESC, last_ms DESC, session LIMIT ?3"
    return _sessions(connection, condition, len(prefix), prefix, limit)


def totals_of(connection: Connection, agent: str, session: str) -> tuple[ModelTotal, ...]:
    """Return a session's tokens by model."""
    rows = connection.execute(
        "SELECT model, input, output, cache_read, write_5m, write_1h FROM totals WHERE agent=? AND session=?",
        (agent, session),
    )
    return tuple(ModelTotal(*row) for row in rows)


def is_gone(connection: Connection, path: str) -> bool:
    """Return whether a file is recorded as deleted."""
    return bool(connection.execute("SELECT gone_ms IS NOT NULL FROM files WHERE path=?", (stored_path(path),)).get)


def commit_readings(connection: Connection, readings: Sequence[FileReading], now_ms: int) -> tuple[int, set[Key]]:
    """Store the results of one pass; the caller's transaction makes that atomic.

    Args:
        connection: The writer.
        readings: Results by file.
        now_ms: This machine's clock.

    Returns:
        The number of new decisions, and the sessions whose replies turned out to belong to another one.
    """
    outcomes = (outcome for one in readings for outcome in one.outcomes)
    failures_and_corrections.put_outcomes(
        connection, [one for one in outcomes if one.at_ms > now_ms - LIVE_MS or _amends(connection, one)]
    )
    found = 0
    losers: set[Key] = set()
    replies: list[_Reply] = []
    for reading in readings:
        replies += _put_file(connection, reading)
        for decision in reading.decisions:
            found += put_decision(connection, decision if reading.fresh else with_stored_cost(connection, decision))
    failures_and_corrections.put_observations(connection, [row for one in readings for row in one.seen])
    for reply in _put_new_usages(connection, replies):
        losers |= _put_usage(connection, *reply)
    if found:
        _bound_decisions(connection, now_ms)
    return found, losers


def _put_file(connection: Connection, reading: FileReading) -> list[_Reply]:
    """Store a file's position; returns its replies that are still to be counted."""
    position = reading.position
    old = connection.execute(
        "SELECT id, agent, session, helper, bad, oversized FROM files WHERE path=?", (stored_path(position.path),)
    ).get
    if old:
        _count_session(connection, old[1], old[2], 0, -bool(old[3]), -(old[4] + old[5]))
    connection.execute(_PUT_FILE, (stored_path(position.path), *_PLAIN_FIELDS(position), encode_state(position.state)))
    file_id = old[0] if old else connection.last_insert_rowid()
    if old and old[2] != position.session:
        connection.execute(
            "DELETE FROM sessions WHERE agent=?1 AND session=?2 "
            "AND NOT EXISTS(SELECT 1 FROM files WHERE agent=?1 AND session=?2)",
            old[1:3],
        )
    _count_session(
        connection,
        position.agent,
        position.session,
        position.last_ms,
        int(position.helper),
        position.bad + position.oversized,
    )
    assert isinstance(file_id, int)
    replies = [
        (message_key(position.agent, position.session, usage.message_id), file_id, position, usage)
        for usage in reading.usages
    ]
    if old and reading.fresh:
        if set(connection.execute("SELECT * FROM messages WHERE file=?", (file_id,))) == set(
            map(_message_row, replies)
        ):
            return []  # As for nearly all files that an upgrade reads again.
        _forget_usage(connection, file_id)
    return replies


def _message_row(reply: _Reply) -> tuple[Any, ...]:
    key, file_id, position, usage = reply
    head = (key, file_id, position.agent, usage.session or position.session, usage.model)
    return (*head, *usage.counts)


def _count_session(connection: Connection, agent: str, session: str, last_ms: int, helpers: int, bad: int) -> None:
    connection.execute(
        "INSERT INTO sessions VALUES(?1, ?2, ?3, ?4, ?5) ON CONFLICT DO UPDATE SET last_ms=max(last_ms, ?3), "
        "helpers=helpers+?4, bad=bad+?5",
        (agent, session, last_ms, helpers, bad),
    )


def _put_new_usages(connection: Connection, replies: list[_Reply]) -> list[_Reply]:
    """Count the replies that no file has had before, by key, so that each page is written once; returns the others."""
    new: dict[tuple[str, ...], list[tuple[int, ...]]] = {}
    known, cursor = [], connection.cursor()
    for reply in sorted(replies, key=itemgetter(0)):
        row = _message_row(reply)
        cursor.execute("INSERT OR IGNORE INTO messages VALUES(?,?,?,?,?,?,?,?,?,?)", row)
        if connection.changes():
            new.setdefault(row[2:5], []).append(row[5:])
        else:
            known.append(reply)
    for total, rows in new.items():
        _add_total(connection, total, list(map(sum, zip(*rows, strict=True))))
    return known


def _put_usage(connection: Connection, key: bytes, file_id: int, position: ReadPosition, usage: TokenUsage) -> set[Key]:
    """Count a known reply for the session that got it first, whichever file is read first.

    Resumed and forked sessions start with a copy of their parent's replies. Newer agents name the parent there; else
    the session that ended first is taken for it.

    Returns:
        The session that the reply was counted for until now, if it was another one.
    """
    session = usage.session or position.session
    new = usage.counts
    rows: list[Any] = connection.execute(
        "SELECT agent, session, model, input, output, cache_read, write_5m, write_1h, file FROM messages WHERE id=?",
        (key,),
    ).fetchall()
    old = rows[0][:8]
    losers: set[Key] = set()
    if old[1] != session and (usage.session or position.last_ms < _last_ms(connection, rows[0][8])):
        connection.execute("UPDATE messages SET session=?, file=? WHERE id=?", (session, file_id, key))
        _add_total(connection, old[:3], [-count for count in old[3:]])
        losers.add((old[0], old[1]))
        old = (old[0], session, *old[2:])
        _add_total(connection, old[:3], old[3:])
    if (usage.output, new, usage.model) > (old[4], tuple(old[3:]), old[2]):
        connection.execute(
            "UPDATE messages SET model=?, input=?, output=?, cache_read=?, write_5m=?, write_1h=? WHERE id=?",
            (usage.model, *new, key),
        )
        _add_total(connection, old[:3], [-count for count in old[3:]])
        _add_total(connection, (old[0], old[1], usage.model), new)
    return losers


def _last_ms(connection: Connection, file_id: int) -> int:
    return connection.execute("SELECT last_ms FROM files WHERE id=?", (file_id,)).get or 0


def _add_total(connection: Connection, key: Sequence[str], counts: Sequence[int]) -> None:
    connection.execute(
        "INSERT INTO totals VALUES(?1,?2,?3,?4,?5,?6,?7,?8) ON CONFLICT DO UPDATE SET input=input+?4, "
        "output=output+?5, "
        "cache_read=cache_read+?6, write_5m=write_5m+?7, write_1h=write_1h+?8",
        (*key, *counts),
    )


def _forget_usage(connection: Connection, file_id: int) -> None:
    """Subtract the usage that was counted from a file's earlier content."""
    rows: list[Any] = connection.execute(
        "SELECT agent, session, model, sum(input), sum(output), sum(cache_read), sum(write_5m), sum(write_1h) "
        "FROM messages WHERE file=? GROUP BY agent, session, model",
        (file_id,),
    ).fetchall()
    for row in rows:
        _add_total(connection, row[:3], [-count for count in row[3:]])
        connection.execute(
            "DELETE FROM totals WHERE agent=? AND session=? AND input+output+cache_read+write_5m+write_1h=0", row[:2]
        )
    connection.execute("DELETE FROM messages WHERE file=?", (file_id,))


_DECISION_COLUMNS = (
    "source, agent, session, project, cwd, tool, subject, verdict, at_ms, call_id, branch, cost_micro, errors, outcome"
)


def has_decision(connection: Connection, source: bytes) -> bool:
    """Return whether a decision is stored, waiting or taken."""
    return bool(connection.execute("SELECT 1 FROM decisions WHERE source=?", (source,)).get)


def _amends(connection: Connection, one: failures_and_corrections.CallOutcome) -> bool:
    return one.outcome != "ok" and has_decision(connection, source_id(one.agent, one.call_id))


def with_stored_cost(connection: Connection, decision: PromptDecision) -> PromptDecision:
    """Add the cost of the replies that are stored for its session to that of a decision."""
    stored = cost_of(totals_of(connection, decision.agent, decision.session), PRICES).micro
    return replace(
        decision, cost_micro=None if stored is None or decision.cost_micro is None else stored + decision.cost_micro
    )


def put_decision(connection: Connection, one: PromptDecision) -> int:
    """Store a decision; returns 0 if its call has one already, else 1."""
    if one.former_id and has_decision(connection, one.former_id):
        return 0
    head = (
        one.source_id,
        one.agent,
        one.session,
        failures_and_corrections.redacted_project(one.project),
        concealed(one.cwd),
        one.tool,
        one.subject,
    )
    context = (
        one.verdict,
        one.at_ms,
        one.call_id,
        one.branch,
        one.cost_micro and min(one.cost_micro, 1 << 53),
        one.errors,
        one.outcome,
    )
    connection.execute(
        f"INSERT OR IGNORE INTO decisions({_DECISION_COLUMNS}) VALUES({','.join('?' * 14)})", (*head, *context)
    )
    new = connection.changes()
    if new and one.verdict and one.call_id and sessions_of(one.agent).infers_answers:
        connection.execute("DELETE FROM decisions WHERE source=? AND at_ms<=?", (unidentified(one), one.at_ms))
        if connection.changes():
            take_decisions(connection, [one.source_id], one.at_ms)
            return 0
    return new


def unidentified(one: PromptDecision) -> bytes:
    """Return the id of the mark that cancels a session's next answer, because the node answered a call without an id
    (Codex).
    """
    return source_id(one.agent, f"{one.session} unidentified")


def _bound_decisions(connection: Connection, now_ms: int) -> None:
    """Drop the oldest decisions over the limit; they are marked as taken, so that a copy of a transcript does not
    restore them.
    """
    connection.execute(
        "UPDATE decisions SET taken_ms=?, subject='' WHERE taken_ms IS NULL AND seq NOT IN "
        "(SELECT seq FROM decisions WHERE taken_ms IS NULL ORDER BY seq DESC LIMIT ?)",
        (now_ms, DECISIONS_MAX),
    )


def decisions_waiting(connection: Connection, limit: int) -> list[PromptDecision]:
    """List the decisions that the hive has not stored yet, oldest first."""
    rows = connection.execute(
        f"SELECT {_DECISION_COLUMNS} FROM decisions WHERE taken_ms IS NULL ORDER BY seq LIMIT ?", (limit,)
    )
    return [replace(PromptDecision(*row), cwd=revealed(row[4])) for row in rows]


def take_decisions(connection: Connection, source_ids: Iterable[bytes], now_ms: int) -> None:
    """Mark decisions as stored elsewhere; only their ids are kept, so that none is returned again."""
    connection.executemany(
        "UPDATE decisions SET taken_ms=?, cwd='', branch='', subject='' WHERE source=? AND taken_ms IS NULL",
        [(now_ms, source) for source in source_ids],
    )


def rename_file(connection: Connection, old_path: str, new_path: str) -> None:
    """Change the path of a renamed file."""
    connection.execute(
        "UPDATE files SET path=?, gone_ms=NULL WHERE path=?", (stored_path(new_path), stored_path(old_path))
    )


def prune(connection: Connection, now_ms: int) -> None:
    """Delete sessions whose last transcript was deleted KEEP_D days ago, with their decisions, and old observations."""
    limit_ms = now_ms - KEEP_D * DAY_MS
    old = connection.execute("SELECT DISTINCT agent, session FROM files WHERE gone_ms < ?", (limit_ms,)).fetchall()
    for agent, session in old:
        if connection.execute(
            "SELECT count(*) FROM files WHERE agent=? AND session=? AND (gone_ms IS NULL OR gone_ms>=?)",
            (agent, session, limit_ms),
        ).get:
            continue
        connection.execute(
            "DELETE FROM messages WHERE file IN (SELECT id FROM files WHERE agent=? AND session=?)", (agent, session)
        )
        for table in ("files", "sessions", "totals"):
            connection.execute(f"DELETE FROM {table} WHERE agent=? AND session=?", (agent, session))
    connection.execute(
        "DELETE FROM decisions WHERE taken_ms < ? AND (agent, session) NOT IN (SELECT agent, session FROM sessions)",
        (limit_ms,),
    )
    failures_and_corrections.prune(connection, limit_ms)
