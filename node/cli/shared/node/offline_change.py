"""Changes of the settings while no node runs: the command itself brings them to the hook's file and the journal."""

from __future__ import annotations

import fcntl
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from mesh.base.errors import MeshError, Usage
from node.base.config.lost_settings import remember_settings
from node.base.home.lock import make_home
from node.base.storage.checksummed import store_object
from node.base.system.files import opened_user_folder
from node.cli.console import Console, shown
from node.hooks.gate.compiled import read_compiled
from node.hooks.protocol import LESSONS_FILE
from node.hooks.rules_file import compile_settings, write_rules_file
from node.inbox.notices.rule_handlers import changes, own_lines, unapplied_edits


@contextmanager
def open_change(console: Console, by: str = "person") -> Iterator[dict[str, object]]:
    """Let the block change the settings file while other commands wait, and apply the change.

    Yields:
        An object whose ``applied`` says afterwards whether the hook has the new settings.

    Raises:
        Refused, OurFault: The home or the hook's file cannot be written, or an agent would apply earlier edits too.
    """
    home = console.home
    make_home(home)
    with opened_user_folder(home.config_dir) as folder:
        with suppress(OSError):  # NFS locks no folder.
            fcntl.flock(folder, fcntl.LOCK_EX)
        is_checked = by == "agent" and Path(home.gate_dir).exists()
        if is_checked and read_compiled(home.gate_dir) != compile_settings(home, console.read_settings()):
            raise unapplied_edits("up -d")
        before = _lines(console)
        outcome: dict[str, object] = {"applied": False}
        yield outcome
        # The change may end some lessons, and only the node can tell which.
        store_object(f"{home.gate_dir}/{LESSONS_FILE}", None)
        try:
            write_rules_file(home, console.read_settings())
            remember_settings(home)
            outcome["applied"] = True
        except Usage as error:
            console.warn(f"warning: saved, but not in force: {shown(error.message)}")
        write_journal(console, list(changes(before, _lines(console))), by=by)


def _lines(console: Console) -> list[str]:
    try:
        return own_lines(console.home)
    except Usage:
        return []


def write_journal(console: Console, events: Sequence[tuple[str, str]], **fields: object) -> None:
    """Write events, each with its masked line, to the journal; a failure is a warning, because the change
    has happened.
    """
    if not events:
        return
    from mesh.base.clock import read_clock
    from mesh.base.db import Database
    from node.base.home.preflight import emptied
    from node.base.journal import store
    from node.base.journal.events import stored

    entries = [store.Entry(read_clock().wall_ms, event, stored({"rule": line, **fields})) for event, line in events]
    try:
        if damage := emptied(console.home.journal_db):  # Opening it would hide that from the node.
            raise damage
        with closing(Database(console.home.journal_db, store.SCHEMA)) as database:
            database.write_now(store.append, entries)
    except MeshError as error:
        console.warn(f"warning: the change is missing from the journal: {shown(error.message)}")
