"""Reads the files from which an agent's configuration is collected: a project's, and the person's around it.

A project may be a stranger's, so a link that git tracks leads only to other files that travel with the tree.
"""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, field

from mesh.base.known_secrets import is_home_secret, is_secret_name
from node.base.agents.config import Unusable, is_within
from node.base.messages.agent_config import INSTRUCTIONS_BYTES_MAX
from node.base.system.files import read_plain

LINKS_MAX = 16
"""Links that are followed in one path; a path with more is left out and named."""
_LINK_MODE, _PROGRAM_MODE, _SUBMODULE_MODE = "120000", "100755", "160000"


@dataclass(slots=True)
class ProjectFiles:
    """The files of a work tree or of a commit, together with those on disk that git does not list. It blocks.

    Attributes:
        top: Top of the work tree, without links; empty if there is none.
        listed: Paths from the top that git lists in the work tree. None in the tree of a task, outside of which nothing
            may be read.
        commit: Git's mode and id by path, if the files of a commit stand in the place of the listed ones.
        read_blob: Reads a file of that commit by its path.
        follows_own_links: An ignored link in the tree is the person's, and may lead anywhere.
    """

    top: str
    listed: Collection[str] | None = ()
    commit: Mapping[str, str] | None = None
    read_blob: Callable[[str], bytes] = lambda _: b""
    follows_own_links: bool = True
    _children: dict[str, set[str]] = field(default_factory=dict)
    _folded: set[str] = field(default_factory=set)

    def __post_init__(self) -> None:
        # Folded, or a tracked link `.Claude` would pass for an ignored `.claude` on macOS.
        self._folded = {path.rstrip("/").casefold() for path in self.listed or ()}
        for path in self._sent_paths():
            while path:
                path, _, name = path.rpartition("/")
                if name in self._children.setdefault(path, set()):
                    break
                self._children[path].add(name)

    def read(self, path: str) -> bytes | None:
        """Read a file; None if there is none. Raises Unusable."""
        path = self._resolve(path)
        if self._mode(path) not in ("", _SUBMODULE_MODE):
            return self.read_blob(self._inner(path))
        if not self._is_on_disk(path) or not os.path.isfile(path):
            return None
        names = () if self.is_sent(path) else (path, os.path.realpath(path))
        if any(is_home_secret(one) or is_secret_name(os.path.basename(one)) for one in names):
            raise Unusable("the secret")
        if (data := read_plain(path, min(os.path.getsize(path), INSTRUCTIONS_BYTES_MAX) + 1, follow=True)) is None:
            raise Unusable("the unreadable")
        if len(data) > INSTRUCTIONS_BYTES_MAX:
            raise Unusable("the oversized")
        return data

    def names_in(self, folder: str) -> list[str]:
        """List a folder in order; empty if it is none. Raises Unusable."""
        folder = self._resolve(folder)
        names = set(self._children.get(self._inner(folder), ()))
        if self._is_on_disk(folder) and os.path.isdir(folder):
            try:
                names.update(os.listdir(folder))
            except OSError as error:
                raise Unusable("the unreadable") from error
        return sorted(names - {""})

    def is_sent(self, path: str) -> bool:
        """Return whether a path travels with the tree."""
        if not is_within(path, self.top):
            return False
        inner = self._inner(path)
        if self.listed is None or inner in self._children:
            return True
        if self.commit is not None:
            return any(one in self.commit for one in _prefixes(inner))
        return self._is_listed(inner)

    def is_executable(self, path: str) -> bool:
        """Return whether a file that was read is a program."""
        path = self._resolve(path)
        if mode := self._mode(path):
            return mode == _PROGRAM_MODE
        return bool(os.stat(path).st_mode & stat.S_IXUSR)

    def find(self, pattern: str) -> list[str]:
        """List the files of the tree whose path has a match of a regular expression."""
        search = re.compile(pattern).search
        return [f"{self.top}/{path}" for path in self._sent_paths() if search(f"/{path}")]

    def _sent_paths(self) -> Collection[str]:
        return (self.listed or ()) if self.commit is None else self.commit

    def _inner(self, path: str) -> str:
        return path[len(self.top) + 1 :] if is_within(path, self.top) else path

    def _mode(self, path: str) -> str:
        return (self.commit or {}).get(self._inner(path), "").partition(" ")[0]

    def _is_listed(self, inner: str) -> bool:
        return any(one in self._folded for one in _prefixes(inner.casefold()))

    def _is_on_disk(self, path: str) -> bool:
        if not is_within(path, self.top):
            return self.listed is not None
        return self.commit is None or not self._is_listed(self._inner(path))

    def _link_at(self, path: str) -> str:
        if mode := self._mode(path):
            return os.fsdecode(self.read_blob(self._inner(path))) if mode == _LINK_MODE else ""
        return os.readlink(path) if self._is_on_disk(path) and os.path.islink(path) else ""

    def _resolve(self, path: str) -> str:
        """Replace the links of the tree in a path."""
        is_confined = False
        for _ in range(LINKS_MAX):
            inner = self._inner(path) if is_within(path, self.top) else ""
            link = next(filter(self._link_at, (f"{self.top}/{one}" for one in _prefixes(inner))), None)
            if link is None:
                if is_confined and not self.is_sent(path) and os.path.lexists(path):
                    break
                return path
            is_confined = is_confined or self.is_sent(link) or not self.follows_own_links
            path = os.path.normpath(os.path.join(os.path.dirname(link), self._link_at(link)) + path[len(link) :])
        raise Unusable("the linked")


def _prefixes(path: str) -> Iterator[str]:
    parts = path.split("/") if path else []
    return ("/".join(parts[:count]) for count in range(1, len(parts) + 1))
