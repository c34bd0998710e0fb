"""``doctor --accept-loss``: lets a node start without a damaged file that stops it, for a person who has no backup."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from mesh.base.db import Database, suspect_mark
from mesh.base.errors import Refused
from mesh.replica import store
from node.base.home.damaged import end_warnings, keep_damaged
from node.base.home.files import FILES, NEXT_KEY, OWNER_KEY, ROOT_KEY, DataFile
from node.base.home.lock import lock_holder, lock_home
from node.base.home.paths import Home
from node.base.home.preflight import anew_mark, stopping_file, with_sidecars
from node.machines.upkeep.purge import refuse_running_tasks

_KEY_FACTS = {NEXT_KEY: "", OWNER_KEY: "owner key", ROOT_KEY: "root key"}
"""Keys without which a machine stays in its mesh, each with the fact that records it."""


def accept_loss(home: Home, agrees_to_leave: Callable[[str], bool]) -> tuple[list[str], dict[str, Path]]:
    """Move the damaged files away that stop the start; if there is none, end the warnings about losses.

    Args:
        home: The node's folders.
        agrees_to_leave: Gets the damaged file's name, and asks whether this machine may lose its place in the mesh.

    Returns:
        The names of the files whose loss is accepted, and the folders of those that were moved now.

    Raises:
        Refused: The person did not agree, the node runs on such a file, or tasks run whose list is damaged.
        OurFault: The disk cannot be written.
    """
    moved: dict[str, Path] = {}
    if lock_holder(home) is not None:
        if stopping := stopping_file(home, is_running=True):
            raise Refused(
                f"{stopping.name} is damaged, and the node has it open",
                reason="already_running",
                hint="stop it first: hivemesh down",
            )
    elif stopping_file(home):
        with lock_home(home):
            while (file := stopping_file(home)) and file.name not in moved:
                moved[file.name] = _go_on_without(home, file, agrees_to_leave)
    # A refused start has shown the person only its own reason, so other losses are still to be told.
    return end_warnings(Path(home.data_dir), moved or FILES), moved


def _go_on_without(home: Home, file: DataFile, agrees_to_leave: Callable[[str], bool]) -> Path:
    data_dir = Path(home.data_dir)
    if file is FILES["tasks.db"]:
        refuse_running_tasks(home)  # They would go on in no list.
        folder = keep_damaged(data_dir, file, with_sidecars(home.tasks_db))
        anew_mark(home.tasks_db).touch(0o600)
    elif file.name in _KEY_FACTS:
        folder = keep_damaged(data_dir, file, [data_dir / file.name])
        with closing(Database(home.mesh_db, store.SCHEMA)) as database:
            database.write_now(
                lambda connection: connection.execute(
                    "DELETE FROM fact WHERE name = ?", (_KEY_FACTS[file.name],)
                ).fetchall()
            )
    elif agrees_to_leave(file.name):
        folder = keep_damaged(data_dir, file, [*sorted(home.identity_dir.glob("*")), *with_sidecars(home.mesh_db)])
    else:
        raise Refused(
            "nothing was changed",
            reason="needs_yes",
            hint="with a backup this machine keeps its place: hivemesh self restore FILE",
        )
    suspect_mark(data_dir / file.name).unlink(missing_ok=True)
    return folder
