"""Opens the folder of a file without following any link on the way, which an agent could put there at any moment."""

from __future__ import annotations

import os

_STEP = getattr(os, "O_PATH", os.O_RDONLY) | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC


def is_work_tree(folder: str) -> bool:
    """Return whether a folder is the top of a work tree. Codex's sandbox leaves an empty ``.git`` in folders that are
    none.
    """
    return os.path.isfile(f"{folder}/.git") or os.path.lexists(f"{folder}/.git/HEAD")


class Parents:
    """Opens parent folders one after the other, and keeps the last one open; close it after use."""

    def __init__(self) -> None:
        self._folder, self._handle = "", -1

    def of(self, path: str, *, make: bool = False) -> tuple[int, str]:
        """Return the descriptor of a resolved path's folder, valid until the next call, and the path's last name.

        Raises:
            OSError: A folder on the way is missing, a link or a file.
        """
        folder, name = os.path.split(path)
        if folder != self._folder:
            self.close()
            self._handle = os.open("/", _STEP)
            for part in filter(None, folder.split("/")):
                if make:
                    _make_folder(self._handle, part)
                above, self._handle = self._handle, os.open(part, _STEP, dir_fd=self._handle)
                os.close(above)
            self._folder = folder
        return self._handle, name

    def close(self) -> None:
        """Close the open folder."""
        if self._handle >= 0:
            os.close(self._handle)
        self._folder, self._handle = "", -1


def _make_folder(at: int, name: str) -> None:
    try:
        os.mkdir(name, dir_fd=at)
    except FileExistsError:
        return
