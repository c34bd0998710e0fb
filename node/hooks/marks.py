"""Marks: empty files by which the node asks the hooks of a session to consult it at tool calls.

Their folder exists only while there is a mark, so that any other hook pays one failed ``lstat``.
"""

from __future__ import annotations

import os

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

FOLDER = "marks"


def _path(gate_dir: str, agent: str, session: str) -> str:
    from node.base.storage.checksummed import digest

    return f"{gate_dir}/{FOLDER}/{digest(f'{agent} {session}')}"


def is_marked(gate_dir: str, agent: str, session: str) -> bool:
    """Tell whether the node has something for a session."""
    return os.path.lexists(f"{gate_dir}/{FOLDER}") and os.path.lexists(_path(gate_dir, agent, session))


class Marks:
    """The node's marks; those of its last run are removed. A mark that cannot be written is tried again at the next
    change.

    Attributes:
        sandbox_gate: Returns the gate's folder of a session in a sandbox, else an empty text.
    """

    def __init__(self, gate_dir: str) -> None:
        self._gate_dir = gate_dir
        self._owners: dict[tuple[str, str], set[str]] = {}
        self._paths: dict[tuple[str, str], str] = {}
        self.sandbox_gate: Callable[[str], str] = lambda _: ""
        if os.path.lexists(f"{gate_dir}/{FOLDER}"):
            self._write(f"{gate_dir}/{FOLDER}")

    def set(self, owner: str, agent: str, session: str, *, marked: bool) -> None:
        """Set or take back the mark of one part of the node; the file stays while any part wants it."""
        key = agent, session
        owners, before, path = self._owners.pop(key, set()), self._paths.pop(key, ""), ""
        if owners := owners | {owner} if marked else owners - {owner}:
            path = _path(self.sandbox_gate(session) or self._gate_dir, agent, session)
            self._owners[key], self._paths[key] = owners, path
        for changed in filter(None, {before} ^ {path}):
            self._write(os.path.dirname(changed))

    def _write(self, folder: str) -> None:
        wanted = {path for path in self._paths.values() if os.path.dirname(path) == folder}
        try:
            if not os.path.lexists(folder):
                os.mkdir(folder, 0o700)
            present = {f"{folder}/{name}" for name in os.listdir(folder)}
            for path in wanted - present:
                os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600))
            for path in present - wanted:
                os.unlink(path)
            if not wanted:
                os.rmdir(folder)
        except OSError:
            return
