"""Git's knowledge of a work tree, for a scan. It is cached, so git runs only after HEAD or the index has changed."""

from __future__ import annotations

import marshal
import os

from node.base.projects.work_tree import WorkTree
from node.undo.loss import GitError, mark_of

TYPE_CHECKING = False
if TYPE_CHECKING:
    from node.undo.loss import Deadline
    from node.undo.repository import Repository
    from node.undo.snapshots.tree_store import TreeStore

_SINGLE_QUESTIONS_MAX = 3
"""Files that are looked up in the index one by one; then all of it is read."""


class Tracked:
    """HEAD, the index and the ignore rules. Where git fails, nothing counts as committed, staged or ignored.

    Names of folders are relative to the top and end with a slash; that of the top is empty.

    Raises:
        NotSaved: From every method, if the time is over.
    """

    def __init__(self, top: str, store: TreeStore, deadline: Deadline, head: str) -> None:
        self.tree, self.head = WorkTree(top), head
        self._store, self._deadline = store, deadline
        self._table: dict[str, tuple[int, int, int]] | None = None
        self._packed: dict[str, bytes] = {}
        self._rows: set[tuple[str, str, str]] = set()
        self._questions = self._index_ns = 0

    def _repository(self) -> Repository:
        if not self.tree.git_dir:
            raise GitError("there is no repository")
        from node.undo.repository import Repository  # slow to import

        return Repository(self.tree, self._deadline)

    def _records(self, *args: str) -> list[str]:
        try:
            return os.fsdecode(self._repository().run(*args)).split("\0")[:-1]
        except GitError:
            return []

    def index_mark(self) -> int:
        """Return a number that changes with the index."""
        try:
            status = os.lstat(f"{self.tree.git_dir or self.tree.common_dir}/index")
        except OSError:
            return 0
        self._index_ns = status.st_mtime_ns
        return mark_of(status)

    def present_head(self) -> str:
        """Ask git for the commit that is checked out; empty if there is none."""
        try:
            return self._repository().head()
        except GitError:
            return ""

    def folders(self) -> dict[str, tuple[int, int, int]]:
        """Return each folder of ``head``, with the place of its files in the cache."""
        if self._table is None:
            self._table = self._store.read_cache("tracked").get(self.head) if self.head else {}
        return self._read_commit() if self._table is None else self._table

    def _read_commit(self) -> dict[str, tuple[int, int, int]]:
        folders: dict[str, dict[str, str]] = {"": {}}
        for record in self._records("ls-tree", "-r", "-t", "-z", self.head):
            entry, _, name = record.partition("\t")
            if entry[7] == "t":
                folders[f"{name}/"] = {}
            elif entry[7] == "b":
                at = name.rfind("/") + 1
                folders.setdefault(name[:at], {})[name[at:]] = entry[:6] + entry[12:]
        self._packed = {folder: marshal.dumps(files, 2) for folder, files in folders.items()}
        self._table = self._store.write_parts(self._packed)
        self._store.write_cache("tracked", {self.head: self._table})
        return self._table

    def packed(self, folder: str) -> bytes:
        """Return the files of a folder in ``head`` in a form that is fast to compare; empty without the folder."""
        if (place := self.folders().get(folder)) and folder not in self._packed:
            if (data := self._store.read_part(*place)) is None:
                self._read_commit()
            else:
                self._packed[folder] = data
        return self._packed.get(folder, b"")

    def files_in(self, folder: str) -> dict[str, str]:
        """Return the files of a folder in ``head``, each as six digits of its mode followed by its id."""
        packed = self.packed(folder)
        return marshal.loads(packed) if packed else {}

    def vouches_for(self, name: str, status: os.stat_result, committed: str) -> bool:
        """Return whether git has found this very file equal to a committed one, possibly through a filter."""
        if not self._index_ns:
            self.index_mark()
        if status.st_ctime_ns >= self._index_ns:
            return False
        if self._questions <= _SINGLE_QUESTIONS_MAX:
            from node.undo.repository import index_stamp

            self._questions, self._stamp = self._questions + 1, index_stamp
            try:
                self._rows = self._repository().index_rows([name if self._questions <= _SINGLE_QUESTIONS_MAX else ""])
            except GitError:
                return False
        return (f"{committed[:6]} {committed[6:]} 0\t{name}", *self._stamp(status, self._index_ns)) in self._rows

    def staged(self) -> dict[str, str]:
        """Return the index entries that differ from ``head``, without deletions, conflicts and submodules."""
        if not self.head:
            rows = [record.partition("\t") for record in self._records("ls-files", "--stage", "-z")]
            found = {name: entry[:6] + entry[7:-2] for entry, _, name in rows if entry.endswith(" 0")}
        else:
            options = ("--cached", "--no-renames", "--ignore-submodules", "--ita-invisible-in-index", "-z")
            records = self._records("diff-index", *options, self.head, "--")
            found = {name: "".join(raw.split()[1:4:2]) for raw, name in zip(records[::2], records[1::2], strict=True)}
        return {name: entry for name, entry in found.items() if entry.startswith(("100", "120"))}

    def contents(self, object_ids: list[str], bytes_max: int) -> list[bytes]:
        """Read the smallest of some objects, up to a size in all."""
        try:
            repository = self._repository()
            listed = repository.run("cat-file", "--batch-check", feed="\n".join(object_ids)).decode().splitlines()
            wanted = {}
            for size, object_id in sorted((int(row[2]), row[0]) for row in map(str.split, listed) if len(row) == 3):
                if (bytes_max := bytes_max - size) >= 0:
                    wanted[object_id] = size
            output = repository.run("cat-file", "--batch", feed="\n".join(wanted))
        except GitError:
            return []
        found, at = [], 0
        for size in wanted.values():
            at = output.find(b"\n", at) + 1
            found.append(output[at : at + size])
            at += size + 1
        return found

    def ignored(self) -> set[str]:
        """Return the outermost ignored files and folders."""
        return set(self._records("ls-files", "--others", "--ignored", "--exclude-standard", "--directory", "-z"))
