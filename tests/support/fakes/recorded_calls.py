"""A project without git, whose calls are recorded and taken back without a hook or a command line."""

from __future__ import annotations

import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from node.undo.history import list_entries
from node.undo.loss import new_id
from node.undo.own_writes import look_at
from node.undo.restore import restore
from node.undo.revert import Reversal
from node.undo.snapshots.recorder import BETWEEN_CALLS, Recorder
from tests.support.fakes.trees import write


class Project:
    """A folder with some files, and a store beside it."""

    def __init__(self, base: Path, files: dict[str, str], name: str = "shop") -> None:
        self.top = base / name
        self.store = str(base / "undo")
        write(self.top, files)

    def recorder(self) -> Recorder:
        return Recorder(self.store, str(self.top), 600)

    def begin(self) -> str:
        """Take the snapshot before a call, and return the call's name."""
        name = f"{time.time_ns() // 1_000_000}-{new_id()}"
        with self.recorder() as recorder:
            recorder.begin(name, str(self.top), None, what="./tidy.sh", by="claude")
        return name

    @contextmanager
    def call(self) -> Iterator[str]:
        """Record a block as a call; yields its id."""
        name = self.begin()
        yield name.partition("-")[2]
        with self.recorder() as recorder:
            recorder.finish(name, None)

    def losses(self) -> list[str]:
        """Scan the folder, and list the files that were destroyed outside any call."""
        look_at(self.store, str(self.top))
        records = [record.fields for entry in list_entries(self.store) for record in entry.records]
        return sorted(name for record in records if record["what"] == BETWEEN_CALLS for name in record["destroyed"])

    def reversal(self, id_: str) -> Reversal:
        [entry] = list_entries(self.store, id_)
        return Reversal(self.store, entry, tempfile.mkdtemp(dir=self.top.parent))

    def undo(self, id_: str, *, whole: bool = False, **options: bool) -> dict[str, str]:
        """Take a call back, and return the reason for each file that is left."""
        reversal = self.reversal(id_)
        if whole:
            reversal.plan_whole()
        else:
            reversal.plan_changed(**options)
        restore(self.store, list_entries(self.store, id_)[0].about, reversal.plan)
        reversal.remember()
        return {path.removeprefix(f"{self.top}/"): why for path, why in reversal.left.items()}


def texts(folder: Path | str) -> dict[str, str]:
    """Read all files below a folder, but for git's."""
    files = [path for path in Path(folder).rglob("*") if path.is_file() and ".git" not in path.parts]
    return {str(path.relative_to(folder)): path.read_text() for path in files}


@contextmanager
def being_written(path: Path) -> Iterator[None]:
    """Let another process have a file open for writing."""
    with path.open("ab") as file:
        writer = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=file)
    with writer:
        yield
