"""Tables of ``sessions.db`` for what sessions teach besides decisions: observations, and outcomes of calls.

A failure, or the reason for a denial, waits here until a second session shows it, since most never repeat.
Once the hive has an observation, only hashes and its time are kept. Their table has the stored name
``sightings``.

``state`` is 0 if new, 1 if held back, 2 if counted. ``clean`` has the sessions with a clean run after a failure, one a
line. Only older versions fill ``fix``.
"""

from __future__ import annotations

import functools
import itertools
import posixpath
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from hive.observation.tracker import MERE_REASON, Sighting
from hive.redaction.redact import redact
from hive.unit import FAILURE, FILES_MAX, LESSON, NOTE_TOOL, Finding, Outcome, Topic, path_problem, scope_of
from mesh.base.crypto import digest
from mesh.base.db import Connection
from mesh.base.names import project_from
from node.sessions.transcripts.stored_paths import concealed

REPEAT_MS = 30 * 86_400_000
"""Time within which two sessions must show a failure to make it known."""
CLEAN_RUNS = 5
"""Sessions with a clean run that are credited to a failure after its last observation."""
OBSERVATIONS_MAX = 200_000
"""Observations that are kept; beyond it those stored first are dropped."""
MUTED_MS = 30_000
"""Time in which a phone's message is typed and begins its turn. A transcript does not say who typed a prompt."""
OUTCOMES_MAX = 50_000
"""Outcomes that wait for the hive; beyond it those stored first are dropped."""


class Stored(NamedTuple):
    """A redacted observation; ``files`` has one path a line."""

    source: bytes
    topic: bytes | None
    category: str
    project: str
    at_ms: int
    agent: str
    session: str
    exact: int = 0
    general: int = 0
    tool: str = ""
    pattern: str = ""
    text: str = ""
    files: str = ""


class CallOutcome(NamedTuple):
    """The outcome of a call; empty if it was declined.

    Attributes:
        unattributed: A person may have been asked, and the transcript does not say who decided.
    """

    agent: str
    session: str
    call_id: str
    outcome: Outcome
    at_ms: int
    unattributed: bool


class Origin(NamedTuple):
    """The session or task that observations come from; ``top`` is its project's folder."""

    agent: str
    session: str
    project: str
    top: str = ""

    def source(self, name: str) -> bytes:
        """Return the source id of an observation."""
        return digest(self.agent.encode(), name.encode(), size=16, person=b"hivemesh-seen")

    def stored(self, observations: Iterable[Sighting]) -> list[Stored]:
        """Convert observations to rows; files outside the project are left out."""
        rows = []
        for one in observations:
            files, project = self._inside(one.files) if one.files else [], redacted_project(self.project)
            topic = topic_key(project, one.category, one.tool, one.pattern) if one.pattern else None
            head = (self.source(one.id), topic, one.category, project, one.at_ms, self.agent, self.session)
            rows.append(Stored(*head, one.exact, one.general, one.tool, one.pattern, one.text, "\n".join(files)))
        return rows

    def _inside(self, paths: Iterable[str]) -> list[str]:
        return [
            inner for path in paths if _is_safe(inner := path.removeprefix(posixpath.join(concealed(self.top), "")))
        ]


@functools.lru_cache(256)
def _is_safe(path: str) -> bool:
    return path_problem(path) is None and redact(path) == path


@functools.lru_cache(256)
def redacted_project(name: str) -> str:
    """Return a project's name as the hive has it."""
    return project_from(redact(name))


@functools.lru_cache(1_024)
def topic_key(project: str, category: str, tool: str, pattern: str) -> bytes:
    """Return the key under which an observation is stored."""
    return Topic(scope_of(project), category, tool, pattern).key


_COLUMNS = ", ".join(Stored._fields)
_ERASE = "pattern='', text='', files='', fix=''"


def _mute_key(agent: str, session: str) -> bytes:
    return digest(agent.encode(), session.encode(), size=16, person=b"hivemesh-mute")


def mute_corrections(agent: str, session: str, at_ms: int, connection: Connection) -> None:
    """Record that a session's prompts of the next MUTED_MS are no corrections, whenever its transcript is read."""
    source = Origin(agent, session, "").source(f"mute {session} {at_ms}")
    put_observations(connection, [Stored(source, _mute_key(agent, session), "", "", at_ms, agent, session)])
    connection.execute("UPDATE sightings SET state=2 WHERE source=?", (source,))


def mute_times(connection: Connection, agent: str, session: str) -> list[int]:
    """List the times that :func:`mute_corrections` has recorded for a session."""
    rows = connection.execute("SELECT at_ms FROM sightings WHERE topic=?", (_mute_key(agent, session),))
    return [at_ms for (at_ms,) in rows]


def _unless_muted(connection: Connection, row: Stored) -> Stored:
    """Empty a muted correction. Its id stays, so that a fork of the session does not bring it back."""
    if row.tool != NOTE_TOOL:
        return row
    period = (_mute_key(row.agent, row.session), row.at_ms - MUTED_MS, row.at_ms)
    if connection.execute("SELECT 1 FROM sightings WHERE topic=? AND at_ms BETWEEN ? AND ?", period).get:
        return Stored(row.source, None, "", row.project, row.at_ms, row.agent, row.session)
    return row


def put_observations(connection: Connection, rows: Sequence[Stored]) -> None:
    """Store new observations."""
    if rows:
        rows = [_unless_muted(connection, row) for row in rows]
        connection.executemany(
            f"INSERT OR IGNORE INTO sightings({_COLUMNS}) VALUES({','.join('?' * len(Stored._fields))})", rows
        )
        connection.execute(
            "DELETE FROM sightings WHERE seq <= (SELECT max(seq) FROM sightings) - ?", (OBSERVATIONS_MAX,)
        )


def has_observation(connection: Connection, source: bytes) -> bool:
    """Return whether an observation is stored."""
    return bool(connection.execute("SELECT 1 FROM sightings WHERE source=?", (source,)).get)


def has_new(connection: Connection) -> bool:
    """Return whether :func:`settle` has work."""
    return bool(connection.execute("SELECT 1 FROM sightings WHERE state=0 LIMIT 1").get)


class Settled(NamedTuple):
    """The work for the hive that some new observations give.

    Attributes:
        sources: Ids of those observations.
        clean: Clean runs: the failure's topic key, the id of its last observation, and the run.
    """

    sources: list[bytes]
    findings: list[Finding]
    clean: list[tuple[bytes, bytes, Stored]]


def settle(connection: Connection, limit: int) -> Settled:
    """Decide about the oldest new observations; nothing changes before :func:`confirm`."""
    found: list[Any] = connection.execute(
        f"SELECT {_COLUMNS} FROM sightings WHERE state=0 ORDER BY at_ms LIMIT ?", (limit,)
    ).fetchall()
    rows = [Stored(*row) for row in found]
    topics: dict[bytes, list[Stored]] = {}
    for row in rows:
        if row.topic:
            topics.setdefault(row.topic, []).append(row)
    counted = [row for key, new in topics.items() for row in _to_count(connection, key, new)]
    return Settled([row.source for row in rows], list(map(_finding, counted)), _clean_runs(connection, rows, counted))


def _to_count(connection: Connection, key: bytes, new: list[Stored]) -> list[Stored]:
    """Choose the observations of one topic that count now, one a session."""
    since = (key, new[0].at_ms - REPEAT_MS)
    before = dict(
        connection.execute("SELECT session, at_ms FROM sightings WHERE topic=? AND state=2 AND at_ms>=?", since)
    )
    must_repeat = new[0].category != LESSON or all(row.general == MERE_REASON for row in new)
    if not before and must_repeat:
        held = connection.execute(
            f"SELECT {_COLUMNS} FROM sightings WHERE topic=? AND state=1 AND at_ms>=? AND pattern!=''", since
        )
        new = sorted([*(Stored(*row) for row in held), *new], key=lambda row: row.at_ms)
        repeats = any(
            one.session != other.session and other.at_ms - one.at_ms <= REPEAT_MS
            for one, other in itertools.pairwise(new)
        )
        if (
            not repeats
            and not connection.execute("SELECT 1 FROM sightings WHERE topic=? AND state=2 LIMIT 1", (key,)).get
        ):
            return []
    first = {row.session: row for row in reversed(new) if row.session not in before and row.pattern}
    return list(first.values())[::-1]


def _clean_runs(connection: Connection, rows: list[Stored], counted: list[Stored]) -> list[tuple[bytes, bytes, Stored]]:
    """Find the runs that came after the last observation of a known failure of their command, in a session that did not
    have it.
    """
    runs: dict[str, list[Stored]] = {}
    for row in rows:
        if row.exact and row.category != FAILURE:
            runs.setdefault(row.project, []).append(row)
    found = []
    for project, passed in runs.items():
        keys = {
            key
            for (key,) in connection.execute(
                "SELECT topic FROM sightings WHERE project=? AND state=2 AND category='failure'", (project,)
            )
        }
        for key in keys | {
            row.topic for row in counted if row.topic and (row.project, row.category) == (project, FAILURE)
        }:
            seen: list[Any] = connection.execute(
                "SELECT source, at_ms, clean, session, exact, general FROM sightings WHERE topic=? ORDER BY at_ms "
                "DESC LIMIT 32",
                (key,),
            ).fetchall()
            source, last_ms, credited = seen[0][0], seen[0][1], seen[0][2].split("\n")[1:]
            skipped, commands = {*credited, *(one[3] for one in seen)}, {mark for one in seen for mark in one[4:]}
            later = [
                run for run in passed if run.at_ms > last_ms and (run.exact in commands or run.general in commands)
            ]
            clean = list({run.session: run for run in later if run.session not in skipped}.values())
            found += [(key, source, run) for run in clean[: max(0, CLEAN_RUNS - len(credited))]]
    return found


def _finding(row: Stored) -> Finding:
    files, typed = tuple(dict.fromkeys(filter(None, row.files.split("\n"))))[:FILES_MAX], row.category == LESSON
    head = (row.source, row.category, row.project, row.at_ms, row.tool, "" if typed else row.pattern)
    return Finding(*head, row.text, files, agent=row.agent, session=row.session)


def confirm(connection: Connection, settled: Settled) -> None:
    """Record that the hive has stored the result of :func:`settle`."""
    connection.executemany("UPDATE sightings SET state=1 WHERE source=?", [(source,) for source in settled.sources])
    connection.executemany(
        f"UPDATE sightings SET state=2, {_ERASE} WHERE source=?", [(one.source_id,) for one in settled.findings]
    )
    credited = [(run.session, source) for _, source, run in settled.clean]
    connection.executemany("UPDATE sightings SET clean=clean || char(10) || ? WHERE source=?", credited)


def repeated_failures(connection: Connection, since_ms: int, count_min: int, sessions_min: int) -> list[Any]:
    """List the topic keys of frequent failures, each with its numbers of observations and of sessions; the most
    frequent first.
    """
    return connection.execute(
        "SELECT topic, count(*) AS seen, count(DISTINCT session) AS sessions FROM sightings WHERE category='failure' "
        "AND at_ms>=?"
        " GROUP BY topic HAVING seen>=? AND sessions>=? ORDER BY seen DESC",
        (since_ms, count_min, sessions_min),
    ).fetchall()


def known_failures(connection: Connection, since_ms: int) -> list[Stored]:
    """List the first observation of each known failure in each session, the latest first."""
    rows = connection.execute(
        f"SELECT {_COLUMNS} FROM sightings INDEXED BY known_failures WHERE state=2 AND category='failure' AND at_ms>=?"
        " AND agent!='task' ORDER BY at_ms DESC",
        (since_ms,),
    )
    return [Stored(*row) for row in rows]


def possible_corrections(connection: Connection, since_ms: int) -> list[Stored]:
    """List the messages that are or may be corrections, the latest first."""
    rows = connection.execute(
        f"SELECT {_COLUMNS} FROM sightings WHERE tool=? AND category IN ('', ?) AND at_ms>=? ORDER BY at_ms DESC",
        (NOTE_TOOL, LESSON, since_ms),
    )
    return [Stored(*row) for row in rows]


def erase_topics(connection: Connection, topics: Mapping[bytes, Topic | None]) -> None:
    """Remove the texts of forgotten lessons, and those that quote their patterns; for an unknown topic, all that are
    held back.
    """
    quotes = {
        quote
        for topic in topics.values()
        if topic and (quote := topic.pattern.split("*")[0].removesuffix("-... ").strip())
    }
    if None in topics.values():
        connection.execute(f"UPDATE sightings SET {_ERASE} WHERE state=1 AND pattern!=''")
    connection.executemany(f"UPDATE sightings SET {_ERASE} WHERE topic=?", [(key,) for key in topics])
    connection.executemany(
        f"UPDATE sightings SET {_ERASE} WHERE pattern!='' AND instr(pattern || text || fix, ?)",
        [(one,) for one in quotes],
    )


def prune(connection: Connection, before_ms: int) -> None:
    """Delete old observations that never counted."""
    connection.execute("DELETE FROM sightings WHERE state=1 AND at_ms<?", (before_ms,))


def put_outcomes(connection: Connection, outcomes: Sequence[CallOutcome]) -> None:
    """Queue outcomes for the hive."""
    if outcomes:
        connection.executemany("INSERT INTO outcomes VALUES(NULL,?,?,?,?,?,?)", outcomes)
        take_outcomes(connection, connection.last_insert_rowid() - OUTCOMES_MAX)


def outcomes_waiting(connection: Connection, limit: int) -> dict[int, CallOutcome]:
    """Return the oldest queued outcomes by their number."""
    return {
        row[0]: CallOutcome(*row[1:])
        for row in connection.execute("SELECT * FROM outcomes ORDER BY seq LIMIT ?", (limit,))
    }


def take_outcomes(connection: Connection, last: int) -> None:
    """Remove the outcomes up to a number from the queue."""
    connection.execute("DELETE FROM outcomes WHERE seq<=?", (last,))
