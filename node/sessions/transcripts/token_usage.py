"""Tokens of each session by quarter of an hour, in ``sessions.db``; unlike its totals they never go down.

They are stored in the transaction that stores a reading. A reply is charged once, with the highest count of each kind
that any file ever had for it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from mesh.base.db import Connection
from node.base.agents.formats import sessions_of
from node.base.agents.pricing import ModelTotal
from node.sessions.transcripts import store
from node.sessions.transcripts.store import FileReading, Key

SLOT_MS = 900_000
"""Length of a slot. In every time zone a day begins with one."""
_KINDS = ("input", "output", "cache_read", "write_5m", "write_1h")
_ADD = "INSERT INTO tallies VALUES(?,?,?,?,?,?,?,?) ON CONFLICT DO UPDATE SET " + ", ".join(
    f"{k}=min({k}+excluded.{k}, 1<<50)" for k in _KINDS
)
_NONE = (0, 0, 0, 0, 0)


@dataclass(frozen=True, slots=True)
class Account:
    """The charges of one session.

    Attributes:
        changes: Number of changes since the ledger last took it.
        stated_micro: The agent's own figure, without the share of replies that are charged elsewhere.
        tallies: Slot and tokens.
        gap_slot: The latest slot, if the transcripts show that there was use which they do not record; else None.
        stated_models: Models whose cost is known from the agent's own figure, also without a price here.
    """

    id: int
    changes: int
    agent: str
    session: str
    project: str
    stated_micro: int
    tallies: Sequence[tuple[int, ModelTotal]]
    gap_slot: int | None = None
    stated_models: frozenset[str] = frozenset()


def charge(connection: Connection, readings: Sequence[FileReading], arrived_ms: Mapping[Key, int], now_ms: int) -> None:
    """Charge the replies of a pass, before its readings are stored.

    Args:
        connection: The writer.
        readings: Results by file. Of a session and its fork, the one that ended first gets their common replies.
        arrived_ms: For each session that came from another machine, when it did; earlier replies were charged there.
        now_ms: This machine's clock.
    """
    for reading in sorted(readings, key=lambda one: one.position.last_ms):
        if reading.usages or reading.fresh or reading.position.state.costs:
            _charge_file(
                connection, reading, arrived_ms.get((reading.position.agent, reading.position.session), 0), now_ms
            )


def _account_id(connection: Connection, agent: str, session: str, project: str | None) -> int:
    found: int = connection.execute(
        "INSERT INTO accounts(agent, session, project) VALUES(?1, ?2, ?3) "
        "ON CONFLICT DO UPDATE SET changes=changes+1, project=iif(project='', ?3, project) RETURNING id",
        (agent, session, project or ""),
    ).get
    return found


def _charge_file(connection: Connection, reading: FileReading, arrived_ms: int, now_ms: int) -> None:
    position, cursor = reading.position, connection.cursor()
    agent, project = position.agent, store.stored_project(position.state)
    own = _account_id(connection, agent, position.session, project)
    before = connection.execute(
        "SELECT id, iif(size, last_ms, 0) FROM files WHERE path=?", (store.stored_path(position.path),)
    ).get
    shrunk = bool(before) and reading.fresh and not reading.more and _has_lost(connection, before[0], reading)
    copied = False
    added: dict[tuple[int, int, str], list[Sequence[int]]] = {}
    for usage in reading.usages:
        key = store.message_key(agent, position.session, usage.message_id)
        counts: tuple[int, ...] = usage.counts
        account = (
            own
            if usage.session in (None, position.session)
            else _account_id(connection, agent, usage.session or "", project)
        )
        cursor.execute("INSERT OR IGNORE INTO charges VALUES(?,?,?,?,?,?,?)", (key, account, *counts))
        if not connection.changes():
            account, *old = connection.execute("SELECT * FROM charges WHERE id=?", (key,)).get[1:]
            shrunk |= usage.message_id == "total" and not reading.more and not reading.fresh and sum(counts) < sum(old)
            highest = tuple(map(max, counts, old))
            if any(counts := tuple(high - low for high, low in zip(highest, old, strict=True))):
                cursor.execute("REPLACE INTO charges VALUES(?,?,?,?,?,?,?)", (key, account, *highest))
                cursor.execute("UPDATE accounts SET changes=changes+1 WHERE id=?", (account,))
        at_ms = reading.times.get(usage.message_id) or position.last_ms
        is_elsewhere = at_ms < arrived_ms or usage.message_id in reading.counted_elsewhere
        copied |= account != own or is_elsewhere
        if not is_elsewhere and counts != _NONE:
            # A line that is dated back, or ahead, does not leave the day in which it was written.
            slot = min(max(at_ms, before[1] if before else 0), now_ms) // SLOT_MS
            added.setdefault((account, slot, usage.model), []).append(counts)
    cursor.executemany(
        _ADD, [(*key, *(min(sum(kind), 1 << 50) for kind in zip(*rows, strict=True))) for key, rows in added.items()]
    )
    costs = () if position.helper else position.state.costs
    cursor.execute(
        "UPDATE accounts SET shrunk=shrunk OR ?2, copied=copied OR ?3, stated_output=iif(?4>stated_micro, ?5, "
        "stated_output), "
        "stated_micro=max(stated_micro, ?4) WHERE id=?1",
        (own, shrunk, copied, sum(one.micro for one in costs), sum(one.output for one in costs)),
    )


def _has_lost(connection: Connection, file_id: int, reading: FileReading) -> bool:
    """Return whether a file that was read again from its start has fewer tokens for any of its replies."""
    position = reading.position
    now = {
        store.message_key(position.agent, position.session, usage.message_id): sum(usage.counts)
        for usage in reading.usages
    }
    before = connection.execute(f"SELECT id, {'+'.join(_KINDS)} FROM messages WHERE file=?", (file_id,)).fetchall()
    return any(tokens and now.get(key, 0) < tokens for key, tokens in before)  # type: ignore[operator, arg-type]


def changed(connection: Connection, limit: int, now_ms: int) -> list[Account]:
    """List accounts that have changed since :func:`taken`."""
    found = []
    rows: list[Any] = connection.execute(
        "SELECT id, changes, agent, session, project, stated_micro, stated_output, copied FROM accounts WHERE "
        "changes>0 LIMIT ?",
        (limit,),
    ).fetchall()
    for number, changes, agent, session, project, micro, output, copied in rows:
        tallies = [
            (slot, ModelTotal(*rest))
            for _, slot, *rest in connection.execute("SELECT * FROM tallies WHERE account=?", (number,))
        ]
        own = micro * min(output, sum(total.output for _, total in tallies)) // max(output, 1) if copied else micro
        position = store.main_position(connection, agent, session)
        costs = []
        if position and not copied and sessions_of(agent).knows_prices:
            files = {one.path: one for one in (position, *store.helper_positions(connection, agent, session))}
            costs = [cost for one in files.values() for cost in one.state.costs]
            own = max(own, sum(cost.micro for cost in costs))
        if own and not tallies and position:
            tallies = [(position.last_ms // SLOT_MS, ModelTotal("unknown", *_NONE))]
        name = project or (store.stored_project(position.state) if position else None) or ""
        # The agent's own figure covers its sub-agents, and those before a copy were charged to the original.
        since_ms = min(slot for slot, _ in tallies) * SLOT_MS if copied and tallies else 0
        gap_slot = None
        if position is not None and not own and _is_incomplete(connection, position, since_ms):
            gap_slot = max((slot for slot, _ in tallies), default=min(position.last_ms, now_ms) // SLOT_MS)
        models = frozenset(cost.model for cost in costs)
        found.append(Account(number, changes, agent, session, name, own, tallies, gap_slot, models))
    return found


def _is_incomplete(connection: Connection, position: store.ReadPosition, since_ms: int) -> bool:
    key, state = (position.agent, position.session), position.state
    if state.blurred or (state.totals and any(one.state.blurred for one in store.helper_positions(connection, *key))):
        return True
    helpers = connection.execute("SELECT helpers FROM sessions WHERE agent=? AND session=?", key).get
    return state.spawned_ms > since_ms and not helpers


def taken(connection: Connection, accounts: Sequence[Account]) -> None:
    """Note that the ledger has stored these accounts, unless they have changed again."""
    connection.executemany(
        "UPDATE accounts SET changes=0 WHERE id=? AND changes=?", [(one.id, one.changes) for one in accounts]
    )


def offer_again(connection: Connection, sessions: Sequence[Key] | None) -> None:
    """Mark the accounts of some sessions, or all, as changed."""
    if sessions is None:
        connection.execute("UPDATE accounts SET changes=changes+1")
    else:
        connection.executemany("UPDATE accounts SET changes=changes+1 WHERE agent=? AND session=?", sessions)


def charged(connection: Connection, agent: str, session: str) -> list[ModelTotal]:
    """Return the tokens that a session was charged, by model."""
    sums = ", ".join(f"CAST(min(total({kind}), 1<<50) AS INTEGER)" for kind in _KINDS)
    rows = connection.execute(
        f"SELECT model, {sums} FROM tallies JOIN accounts ON account=id WHERE agent=? AND session=? GROUP BY model",
        (agent, session),
    )
    return [ModelTotal(*row) for row in rows]


def note_shrunk(connection: Connection, sessions: Iterable[Key]) -> None:
    """Note that transcripts of these sessions have lost replies."""
    connection.executemany("UPDATE accounts SET shrunk=1 WHERE agent=? AND session=?", list(sessions))


def doubts(connection: Connection, agent: str, session: str) -> tuple[bool, bool]:
    """Return whether a session's count has shrunk, and whether it is missing: the transcript is deleted, or has replies
    and no count.
    """
    shrunk = bool(connection.execute("SELECT shrunk FROM accounts WHERE agent=? AND session=?", (agent, session)).get)
    position = store.main_position(connection, agent, session)
    if position is None or position.helper:
        return shrunk, False
    is_counted = connection.execute(
        "SELECT copied OR EXISTS(SELECT 1 FROM tallies WHERE account=id) FROM accounts WHERE agent=? AND session=?",
        (agent, session),
    ).get
    # Codex writes the count of a reply after its calls, so the first reply may be without one.
    state = position.state
    is_due = state.turns > 2 and bool(state.finished) if sessions_of(agent).counts_after_calls else state.turns > 1
    return shrunk, store.is_gone(connection, position.path) or (is_due and position.size > 0 and not is_counted)


def prune(connection: Connection, now_ms: int) -> None:
    """Delete the accounts that the ledger has, whose sessions were deleted and were last charged KEEP_D days ago."""
    connection.execute(
        "DELETE FROM accounts WHERE changes=0 AND (agent, session) NOT IN (SELECT agent, "
        "session FROM sessions UNION SELECT agent, session FROM totals) "
        "AND NOT EXISTS(SELECT 1 FROM tallies WHERE account=id AND slot>?)",
        ((now_ms - store.KEEP_D * store.DAY_MS) // SLOT_MS,),
    )
    if connection.changes():
        for table in ("charges", "tallies"):
            connection.execute(f"DELETE FROM {table} WHERE account NOT IN (SELECT id FROM accounts)")
