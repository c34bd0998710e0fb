"""Changes to an unpacked backup before it is installed: ends what must not come back, and keeps what the home has
learned since.

``new`` is the folder of the backup. ``now`` has copies of the home's files, as far as they are readable.
"""

from __future__ import annotations

from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from hive.knowledge import mark_store
from mesh.base.clock import Now
from mesh.base.db import Connection
from mesh.base.errors import Damaged
from mesh.base.names import base32, node_id, owner_id
from mesh.records.kinds import Category
from mesh.records.network_keys import RING_MAX
from mesh.replica import former_meshes, store
from mesh.replica.keystore import FLEET, GATE
from node.base.home.files import NEXT_KEY, NODE_KEY, OWNER_KEY, ROOT_KEY
from node.base.storage.checksummed import read_object, write_object
from node.base.storage.restore_mark import STARTS_MAX, RestoreMark, read_mark, write_mark
from node.base.storage.restore_swap import MARK, copy_private
from node.machines.backup.copies import Standing, opened, public_key_in, standing_of
from node.tasks.requester.files.clone_answer import decode_answer, encode_answer
from node.tasks.requester.files.merge_answers import merge_refusals
from node.tasks.state import clone_tables
from node.tasks.state import store as task_store
from node.tasks.state.task import REQUESTED, WORKED, folder_name, with_end
from query.access.grant_store import Register
from query.access.revocation_file import FILE_NAME, merge_revocation_file

LOST = "this machine was restored from a backup before the task's end was known; it is not started again"

_KEY = "side, requester, task, attempt"
_LATER_ROWS = {
    # A task that ended is final, whichever of the two knows of it. Replacing a task deletes its transitions.
    # A job's later state is the one that fits its tasks and refs; replacing a job deletes its other rows.
    "tasks.db": f"""
        INSERT OR REPLACE INTO main.task SELECT * FROM later.task
            WHERE final OR terminal <> x'' OR ({_KEY}) NOT IN (SELECT {_KEY} FROM main.task);
        INSERT INTO main.hop SELECT * FROM later.hop WHERE ({_KEY}) NOT IN (SELECT {_KEY} FROM main.hop);
        INSERT OR REPLACE INTO main.job SELECT * FROM later.job;
        INSERT INTO main.job_action SELECT * FROM later.job_action ORDER BY rowid;
        INSERT INTO main.job_task SELECT * FROM later.job_task;
        INSERT OR IGNORE INTO main.agreed_setup SELECT * FROM later.agreed_setup;
        INSERT OR IGNORE INTO main.named_path SELECT * FROM later.named_path;
        INSERT OR IGNORE INTO main.shown_note SELECT * FROM later.shown_note;
        INSERT OR IGNORE INTO main.pending_deletion SELECT * FROM later.pending_deletion;
        INSERT OR REPLACE INTO main.hold SELECT theirs.* FROM later.hold AS theirs LEFT JOIN main.hold AS ours USING (id)
            WHERE ours.id IS NULL OR (theirs.round, theirs.ended) > (ours.round, ours.ended);
        """,  # noqa: E501
    "journal.db": """
        INSERT INTO main.events(at_ms, event, fields) SELECT at_ms, event, fields FROM later.events
            WHERE at_ms > (SELECT ifnull(max(at_ms), 0) FROM main.events) ORDER BY id;
        """,
    # An entry is a total under its key, so the greater one counts and nothing is added up. Without a zone, the node
    # sums the days again.
    "spend.db": """
        INSERT OR IGNORE INTO main.sessions(agent, session) SELECT agent, session FROM later.sessions;
        INSERT INTO main.entries(slot, node, session, model, project, micro, tokens, unpriced, priced, serial)
            SELECT slot, node, ours.id, model, project, micro, tokens, unpriced, priced, serial
            FROM later.entries JOIN later.sessions AS theirs ON theirs.id = entries.session
            JOIN main.sessions AS ours ON (ours.agent, ours.session) = (theirs.agent, theirs.session) WHERE true
            ON CONFLICT DO UPDATE SET micro = max(micro, excluded.micro), tokens = max(tokens, excluded.tokens),
            unpriced = min(unpriced, excluded.unpriced), priced = max(priced, excluded.priced), serial = max(serial, excluded.serial);
        INSERT INTO main.serials SELECT * FROM later.serials WHERE true ON CONFLICT DO UPDATE SET serial = max(serial, excluded.serial);
        DELETE FROM main.zone;
        """,  # noqa: E501
}


def is_same_machine(new: Path, now: Path) -> bool:
    """Return whether the home is that of the backup's machine, by whichever of its files are left."""
    with opened(new, "mesh.db") as database:
        saved = database.read(standing_of)
    mark, public = read_mark(now / MARK), public_key_in(now / NODE_KEY)
    nodes = {node for node, certified in saved.members.certificates.items() if certified.lineage == saved.me.lineage}
    if (now / "mesh.db").exists():
        with opened(now, "mesh.db") as database:
            return database.read(standing_of).me.lineage == saved.me.lineage
    return node_id(public) in nodes if public else mark is not None and mark.node in map(base32, nodes)


def merge_mesh(new: Path, now: Path, clock: Now, *, same: bool) -> None:
    """Close the invites, take over later records of the same mesh, and make the database fit the keys that
    are there.
    """
    with opened(new, "mesh.db") as database:
        database.write_now(store.close_invites)
        if (now / "mesh.db").exists():
            with opened(now, "mesh.db") as later:
                database.write_now(partial(_take_records, later.reader, new, now, clock.wall_ms, same))
        database.write_now(partial(_settle_keys, new, now))


def _take_records(later: Connection, new: Path, now: Path, now_ms: int, same: bool, connection: Connection) -> None:
    saved, current = standing_of(connection), standing_of(later)
    store.put_records(
        connection, [one.record for one in former_meshes.load(later, now_ms) if one.mesh == saved.members.mesh], now_ms
    )
    if current.members.mesh != saved.members.mesh:
        return
    for category in Category:
        store.put_records(connection, store.category_records(later, category), now_ms)
    if same:
        for _, key in sorted(store.secrets(later, GATE).items()):
            store.add_secret(connection, GATE, key, count_max=RING_MAX)
        for number, key in store.secrets(later, FLEET).items():
            store.put_secret(connection, FLEET, number, key)
        _keep_rotated_key(connection, saved, current, new, now)


def _keep_rotated_key(connection: Connection, saved: Standing, current: Standing, new: Path, now: Path) -> None:
    """Keep the home's key if it has replaced the one in the backup, which no machine accepts any more."""
    if saved.me.node in current.members.retired and public_key_in(now / NODE_KEY) == current.me.public_key:
        copy_private(str(now / NODE_KEY), str(new / NODE_KEY))
        (new / NEXT_KEY).unlink(missing_ok=True)
        store.put_fact(connection, "node key", current.me.public_key)


def _settle_keys(new: Path, now: Path, connection: Connection) -> None:
    """Keep the owner's and the root key where the home has them; the node does not start if it misses one that is
    recorded.
    """
    standing = standing_of(connection)
    for name, fact in ((OWNER_KEY, "owner key"), (ROOT_KEY, "root key")):
        wanted = (
            standing.members.genesis.root_key
            if name == ROOT_KEY
            else store.fact(connection, fact) or _owner_key(standing, now)
        )
        if not (new / name).exists() and wanted and public_key_in(now / name) == wanted:
            copy_private(str(now / name), str(new / name))
        if (public := public_key_in(new / name)) is not None:
            store.put_fact(connection, fact, public)
        else:
            connection.execute("DELETE FROM fact WHERE name = ?", (fact,))


def _owner_key(standing: Standing, now: Path) -> bytes | None:
    """Return the owner's public key that the home got by a promotion since the backup."""
    public = public_key_in(now / OWNER_KEY)
    return public if public is not None and owner_id(public) == standing.me.owner else None


def merge_history(new: Path, now: Path, tasks_dir: Path, clock: Now, *, same: bool) -> int:
    """Take over the machine's later tasks, jobs, holds, events, spending and forgettings; returns the number of tasks
    that are ``lost``.

    An unfinished task may have run since the backup, so none is continued; nor is a terminal of the backup started
    again.
    """
    with opened(new, "tasks.db") as database:
        database.write_now(partial(_close_terminals, tasks_dir))
    for name, statements in _LATER_ROWS.items():
        if same and (now / name).exists():
            with opened(new, name) as database:
                database.write_now(partial(_take_rows, now / name, statements))
    if same and (now / "tasks.db").exists():
        with opened(new, "tasks.db") as database, opened(now, "tasks.db") as later:
            database.write_now(_take_answers, later.read(clone_tables.all_answers))
    if same and (now / "hive.db").exists():
        with opened(new, "hive.db") as database, opened(now, "hive.db") as later:
            forgettings = later.read(mark_store.read).forgettings.values()
            database.write_now(mark_store.merge, forgettings, (), {})
    if paused := read_object(str(now / "gate/pauses.json")):
        write_object(str(new / "gate/pauses.json"), (read_object(str(new / "gate/pauses.json")) or {}) | paused)
    with opened(new, "tasks.db") as database:
        return database.write_now(partial(_end_tasks, clock.wall_ms))


def _close_terminals(tasks_dir: Path, connection: Connection) -> None:
    """Take the backup's terminals off the list, except those whose tree is still here, or was sent from here: their
    work can be fetched.
    """
    for side, part in ((WORKED, "tree"), (REQUESTED, "sent")):
        for task in task_store.terminal_tasks(connection, side):
            if task.spec.tree is None or not (tasks_dir / folder_name(task.key) / part).is_dir():
                task_store.put_tasks(connection, [replace(task, terminal=None)])
            elif side == WORKED:
                # So that the next start does not resume it.
                task_store.put_tasks(connection, [replace(task, cancel_asked=True)])


def _take_rows(later: Path, statements: str, connection: Connection) -> None:
    connection.execute("ATTACH ? AS later", (str(later),))
    connection.execute(statements)


def _take_answers(connection: Connection, later: dict[bytes, str]) -> None:
    """Take over the clones' later answers, and keep every no of the backup."""
    for clone, text in later.items():
        answer = decode_answer(text)
        if saved := clone_tables.get_answer(connection, clone):
            answer = merge_refusals(answer, decode_answer(saved))
        clone_tables.put_answer(connection, clone, encode_answer(answer))


def _end_tasks(now_ms: int, connection: Connection) -> int:
    tasks = [task for side in (REQUESTED, WORKED) for task in task_store.live_tasks(connection, side)]
    task_store.put_tasks(connection, (with_end(task, "lost", now_ms, reason="restored", detail=LOST) for task in tasks))
    return len(tasks)


def merge_grants(new: Path, now: Path, clock: Now, *, same: bool) -> None:
    """Apply the revocations and rotations that the home knows of. It keeps the head of its audit log, so that the log
    shows the cut.
    """
    with closing(Register(new / "grants.db")) as register:
        merge_revocation_file(register, new / FILE_NAME, clock)
        if (now / FILE_NAME).exists():
            merge_revocation_file(register, now / FILE_NAME, clock)
        if (now / "grants.db").exists() and (now / "grants.pepper").exists():
            with suppress(Damaged), closing(Register(now / "grants.db")) as later:
                register.apply_endings(later.endings(), clock)
        merge_revocation_file(register, new / FILE_NAME, clock)
    pepper, head = now / "grants.pepper", now / "grants.head"
    if same and head.exists() and pepper.exists() and pepper.read_bytes() == (new / pepper.name).read_bytes():
        copy_private(str(head), str(new / head.name))


def delay_idle_work(new: Path, clock: Now) -> None:
    """Count the restore as a sign of the person, so that idle work waits for their next absence and spends no budget
    twice.
    """
    if stored := read_object(str(new / "idle.json")):
        write_object(str(new / "idle.json"), stored | {"since_ms": clock.wall_ms})


def mark_restored(new: Path, now: Path) -> None:
    """Write a marker by which the node suspends grants, shares and invites, and signs only later versions than it ever
    has.
    """
    with opened(new, "mesh.db") as database:
        node = base32(database.read(standing_of).me.node)
    marks = [mark for folder in (new, now) if (mark := read_mark(folder / MARK)) and mark.node == node]
    starts, newest = max((mark.starts for mark in marks), default=0), max((mark.newest for mark in marks), default=0)
    write_mark(new / MARK, RestoreMark(starts % STARTS_MAX + 1, node, newest, stamped=True, restored=True))
