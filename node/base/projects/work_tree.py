"""Finds the work trees around a folder, with their project and branch, by reading git's files.

Git is run only for refs in the reftable format, and then so that a repository's configuration can start no program.
"""

from __future__ import annotations

import os

from node.base.storage.checksummed import digest
from node.base.system.disk import read_start

RULES_FILE = ".hivemesh/rules"
RULE_FILES = (RULES_FILE, ".claudectl/policy.toml")
FILE_BYTES_MAX = 64 << 10
"""Bytes read from ``.git``, ``HEAD``, ``commondir`` and ``config``; the rest of a longer file is ignored."""
_NO_BRANCH = ".invalid"
"""Branch in ``HEAD`` of a repository in git's reftable format, which keeps the real one elsewhere."""
_PROJECT_CHARS = "abcdefghijklmnopqrstuvwxyz0123456789._-"
_git_notes: list[str] = []
"""The file that names the node's git, once this process knows its home."""


class WorkTree:
    """A work tree, or a plain folder.

    Attributes:
        top: Its folder.
        git_dir: ``.git``, or the folder that a ``.git`` file names; empty for a plain folder.
        common_dir: The git folder that all work trees of the repository share. It identifies the repository.
        has_unread_refs: Git failed when it was asked for a ref, so there may be a branch although none is known.
    """

    def __init__(self, top: str) -> None:
        marker = os.path.join(top, ".git")
        self.top, self.git_dir, self.common_dir = top, "", marker
        self.has_unread_refs = False
        if os.path.isdir(marker):
            self.git_dir = marker
        elif (text := _read(marker)).startswith("gitdir: "):
            self.git_dir = os.path.join(top, text.removeprefix("gitdir: ").strip())
        self.linked = _read(f"{self.git_dir}/commondir") if self.git_dir else ""
        if self.git_dir:
            self.common_dir = resolved(os.path.join(self.git_dir, self.linked))

    def project(self) -> str | None:
        """Return ``hivemesh.project`` of the configuration, or else the name of the main work tree; None for ``/``."""
        configured = self._configured() if self.git_dir else ""
        name = configured or os.path.basename(
            self.common_dir.removesuffix(".git").rstrip("/") if self.linked else self.top
        )
        if (
            not name.strip(_PROJECT_CHARS)
            and len(name) <= 64
            and name == (name.lstrip(".") if configured else name.strip("-."))
        ):
            return name or None
        if name.isascii() and (folded := name.lower()) == folded.strip("-.") and not folded.strip(_PROJECT_CHARS):
            return folded[:64]
        from mesh.base.names import project_from  # slow to import

        return project_from(name)

    def _configured(self) -> str:
        valid = [
            value
            for value in self._settings("hivemesh", "project")
            if 0 < len(value) <= 64 and not value.lower().strip(_PROJECT_CHARS)
        ]
        return valid[-1] if valid else ""

    def origin(self) -> str:
        """Return the address of the remote ``origin``, or empty."""
        return "".join(self._settings('remote "origin"', "url")[:1])

    def git_notes(self) -> list[str]:
        """List the files that name further git programs which may read this repository."""
        return _git_notes

    def extensions(self) -> str:
        """Return the settings by which a repository shuts out older versions of git, or empty."""
        return _read(f"{self.common_dir}/config").lower().partition("[extensions]")[2].partition("[")[0]

    def is_registered(self) -> bool:
        """Check that the repository knows this work tree, since any folder can get a ``.git`` file."""
        if not self.linked:
            return self.common_dir == f"{self.top}/.git"
        noted = resolved(os.path.join(self.git_dir, _read(f"{self.git_dir}/gitdir")))
        return noted == f"{self.top}/.git" and is_within(resolved(self.git_dir), self.common_dir)

    def _settings(self, wanted_section: str, wanted_name: str) -> list[str]:
        section, found = "", []
        for line in _read(f"{self.common_dir}/config").splitlines():
            name, _, value = (part.strip() for part in line.partition("#")[0].partition(";")[0].partition("="))
            if name.startswith("["):
                section = name.strip("[] \t").lower()
            elif (section, name.lower()) == (wanted_section, wanted_name):
                found.append(value.strip('"'))
        return found

    def branch(self) -> str | None:
        """Return the branch that is checked out, if there is one and it is known."""
        return self._branch_in(self._ref("HEAD"), "ref: refs/heads/") or None

    def rebased_branch(self) -> str:
        """Return the branch to which an unfinished rebase will return, or empty."""
        return self._branch_in(_read(f"{self.git_dir}/rebase-merge/head-name"), "refs/heads/")

    def default_branch(self) -> str:
        """Return the default branch of ``origin``; unless git has noted it, ``main`` or a lone ``master``."""
        if noted := self._branch_in(self._ref("refs/remotes/origin/HEAD"), "ref: refs/remotes/origin/"):
            return noted
        return "master" if self._has_branch("master") and not self._has_branch("main") else "main"

    def upstream(self, branch: str) -> list[str]:
        """List the remote branches that a branch tracks."""
        return [ref.removeprefix("refs/heads/") for ref in self._settings(f'branch "{branch.lower()}"', "merge")]

    def _has_branch(self, name: str) -> bool:
        return self.branch() == name or self.has_ref(f"refs/heads/{name}")

    def has_ref(self, name: str) -> bool:
        """Check for a ref by its full name."""
        return bool(self._ref(name)) or name in _read(f"{self.common_dir}/packed-refs").split()

    def _ref(self, name: str) -> str:
        """Read the file of a ref, or ask git where refs have no files."""
        if not self.git_dir:
            return ""
        head = _read(f"{self.git_dir}/HEAD")
        if head != f"ref: refs/heads/{_NO_BRANCH}":
            return head if name == "HEAD" else _read(f"{self.common_dir}/{name}")
        if self.has_unread_refs:
            return ""
        from node.base.projects.committed_files import read_ref  # slow to import

        try:
            return read_ref(self, name, self.head_version())
        except (OSError, ValueError):
            self.has_unread_refs = True
            return ""

    def _branch_in(self, text: str, prefix: str) -> str:
        before, _, name = text.partition(prefix) if self.git_dir else ("", "", "")
        is_valid = not before and len(name) <= 200 and name.isprintable() and not set(name) & set(" ~^:?*[\\")
        return name if is_valid and name != _NO_BRANCH else ""

    def head_version(self) -> str:
        """Return a text that changes whenever HEAD's commit does; empty where there is no commit."""
        head = _read(f"{self.git_dir}/HEAD") if self.git_dir else ""
        for _ in range(5):
            if not head.startswith("ref:") or not (target := _read(f"{self.common_dir}/{head[4:].strip()}")):
                break
            head = target
        if not head.startswith("ref:"):
            return head[:64]
        others = "".join(_read(f"{folder}/reftable/tables.list") for folder in (self.git_dir, self.common_dir))
        try:
            packed = os.stat(f"{self.common_dir}/packed-refs")
        except (OSError, ValueError):
            return digest(head + others) if others else ""
        return digest(f"{head} {others} {packed.st_ino} {packed.st_size} {packed.st_ctime_ns}")


class TreeFinder:
    """Finds work trees, and looks at each folder once."""

    def __init__(self) -> None:
        self._known: dict[str, WorkTree | None] = {}

    def around(self, path: str) -> list[WorkTree]:
        """List the work trees, and other folders with a rule file, that hold a resolved path; the nearest is first."""
        found, folder = [], ""
        for name in path.split("/")[1:] if path.startswith("/") else ():
            folder += "/" + name
            if folder not in self._known:
                if not os.path.isdir(folder):
                    break
                is_top = any(os.path.lexists(f"{folder}/{marker}") for marker in (".git", *RULE_FILES))
                self._known[folder] = WorkTree(folder) if is_top else None
            if tree := self._known[folder]:
                found.append(tree)
        return found[::-1]

    def nearest(self, folder: str) -> WorkTree:
        """Return the git work tree that holds a resolved folder, or else the folder itself."""
        return next((tree for tree in self.around(folder) if tree.git_dir), None) or WorkTree(folder)


def use_node_git(gate_dir: str) -> None:
    """Let this process start the git that a node has noted."""
    _git_notes[:] = [f"{gate_dir}/git.json"]


def resolved(path: str) -> str:
    """Resolve the links in an absolute path; one that no file can have is only normalised."""
    try:
        return (
            os.path.realpath(path if len(path) <= 4096 else os.path.normpath(path)[:4096])
            if path.startswith("/")
            else path[:4096]
        )
    except (OSError, ValueError, RecursionError):
        return os.path.normpath(path)[:4096]


def working_folder() -> str | None:
    """Return this process's folder; None if it is deleted, or its name is not UTF-8."""
    try:
        return os.getcwd().encode().decode()
    except (OSError, UnicodeError):
        return None


def is_real_folder(path: str) -> bool:
    """Return whether a path is a folder, and not a link to one."""
    return os.path.isdir(path) and not os.path.islink(path)


def is_within(path: str, folder: str) -> bool:
    """Return whether a path is a folder or lies below it."""
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def _read(path: str) -> str:
    return os.fsdecode(read_start(path, FILE_BYTES_MAX) or b"").strip()
