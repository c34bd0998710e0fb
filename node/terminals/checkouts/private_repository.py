"""A temporary repository of the node's own, through which git reads and writes the files of a user's checkout.

An agent can write a checkout's configuration, which can name programs: filters, a file monitor, hooks. So git in the
user's repository only handles refs and settings. All that touches files runs here, with the user's objects as
alternate, a copy of the index, and only those settings that name no program.
"""

from __future__ import annotations

import os
import re
import secrets
import shutil
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path

import trio

from mesh.base.errors import OurFault, Refused
from node.base.git.bare import add_alternate, set_work_tree
from node.base.git.command import Git, GitFailed
from node.base.operations.caller import TASK_MARK
from node.base.projects.work_tree import WorkTree
from node.base.system.disk import read_start
from node.base.system.files import open_plain
from node.terminals.checkouts.task_tree import TaskTree

INDEX_BYTES_MAX = 256 << 20
"""Largest git index of a checkout; with a larger one its state is not shown."""
INFO_BYTES_MAX = 4 << 20
"""Bytes read of a repository's ``shallow`` and of each file in ``info``; the rest is ignored."""
SHARED_INDEXES_MAX = 1_000
"""Files of a split index that are offered to git; with more, the state may not be shown."""
MARK = {TASK_MARK: "checkout"}
"""Environment by which the caller check refuses privileged operations to a program that a repository names."""
TEMPORARY = "git-"
_COPIED = (
    r"core\.(autocrlf|eol|filemode|symlinks|ignorecase|precomposeunicode|trustctime|checkstat|sparsecheckout|"
    r"sparsecheckoutcone"
    r"|excludesfile|attributesfile)|index\.sparse"
)
_READ = rf"^({_COPIED}|filter\..*\.(clean|smudge|process)|remote\..*\.promisor)$"
_OBJECT_ID = re.compile(r"[0-9a-f]{40}|[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class PrivateRepository:
    """The node's view of one checkout at one moment.

    Attributes:
        head: Commit of HEAD; empty before the first commit.
        env: Variables of every command.
        has_filters: The user's git would convert some files with a program, such as Git LFS.
        is_partial: The repository is a partial clone.
    """

    git: Git
    tree: WorkTree
    folder: Path
    config: Mapping[str, str]
    head: str
    env: Mapping[str, str]
    has_filters: bool
    is_partial: bool

    async def run(self, *args: str, feed: bytes = b"", env: Mapping[str, str] | None = None) -> bytes:
        """Run a git command on the checkout's files. It must not look into submodules, whose own settings
        would apply.
        """
        places = {"GIT_DIR": str(self.folder), "GIT_WORK_TREE": self.tree.top, **self.env, **(env or {})}
        return await self.git.run(list(args), cwd=Path(self.tree.top), env=places, config=self.config, feed=feed)

    async def paths(self, *args: str) -> list[bytes]:
        """Run a git command that prints a list with ``-z``."""
        return (await self.run(*args)).split(b"\0")[:-1]


class CheckoutGit:
    """Runs git for the checkouts of this machine's user.

    Args:
        folder: Folder for the private repositories.
        environ: The node's environment.
        time_limit_s: Time limit of one command.
        allocation_bytes_max: Largest piece of memory that a command may take; 0 for no limit.
    """

    def __init__(
        self, folder: Path, environ: Mapping[str, str], time_limit_s: float, *, allocation_bytes_max: int = 0
    ) -> None:
        self._env = {**MARK, "GIT_ALLOC_LIMIT": str(allocation_bytes_max)}
        self._folder = folder
        self._spare: list[Path] = []
        self._home = environ.get("HOME", "/nonexistent")
        self._user_files = os.path.join(environ.get("XDG_CONFIG_HOME") or f"{self._home}/.config", "git")
        self._user = Git(environ, time_limit_s=time_limit_s, trusted_home=True)
        self._isolated = Git(environ, time_limit_s=time_limit_s, trusted_home=False, user_files=True)

    async def run(self, folder: str, *args: str) -> str:
        """Run a command about refs or settings at the top of a user's work tree, or in a git folder.

        Raises:
            GitFailed, Refused: As for :meth:`Git.run`.
        """
        env = {"GIT_CEILING_DIRECTORIES": os.path.dirname(folder), **self._env}
        output = await self._user.run(list(args), cwd=Path(folder), env=env, config={"safe.bareRepository": "all"})
        return os.fsdecode(output).removesuffix("\n")

    async def ask(self, folder: str, *args: str) -> str:
        """Like :meth:`run`, but return what git printed also if it failed."""
        try:
            return await self.run(folder, *args)
        except GitFailed as failed:
            return os.fsdecode(failed.output)

    async def _ask_about(self, tree: WorkTree, *args: str) -> str:
        places = (f"--git-dir={tree.git_dir}", f"--work-tree={tree.top}") if isinstance(tree, TaskTree) else ()
        return await self.ask(tree.top, *places, *args)

    async def branch(self, tree: WorkTree) -> str | None:
        """Return the branch that is checked out; None with a detached HEAD."""
        return (
            tree.branch()
            or (await self._ask_about(tree, "symbolic-ref", "-q", "HEAD")).removeprefix("refs/heads/")
            or None
        )

    @asynccontextmanager
    async def open_private(self, tree: WorkTree) -> AsyncIterator[PrivateRepository]:
        """Make a private repository for a checkout; its branch has the checkout's commit and upstream.

        Raises:
            Refused: Git cannot read the repository, does not trust its owner, or is too old.
            OurFault: The disk failed.
        """
        await self._user.check_version()
        kind, *lines = (
            await self._ask_about(tree, "rev-parse", "--show-object-format", "HEAD", "@{upstream}", "--")
        ).split("\n")
        if kind not in ("sha1", "sha256"):
            raise Refused(f"git cannot read the repository of {tree.top}", reason="git", hint="see git status there")
        commits = [line for line in lines if _OBJECT_ID.fullmatch(line)]
        # The settings of a sandbox's repository could name files outside it.
        listed = (
            []
            if isinstance(tree, TaskTree)
            else (await self.ask(tree.top, "config", "-z", "--includes", "--get-regexp", _READ)).split("\0")
        )
        stated = {
            name: value if has_value else "true" for name, has_value, value in (item.partition("\n") for item in listed)
        }
        has_filters, is_partial = (any(name.startswith(start) for name in stated) for start in ("filter.", "remote."))
        config = self._config(stated, is_users=not isinstance(tree, TaskTree)) | (
            {"status.renames": "false"} if is_partial else {}
        )
        # Emptied folders are used again, since removing them can take longer than git does.
        folder = self._spare.pop() if self._spare else self._folder / f"{TEMPORARY}{secrets.token_hex(8)}"
        try:
            await trio.to_thread.run_sync(_fill, folder, tree, commits, kind == "sha256")
            yield PrivateRepository(
                self._isolated, tree, folder, config, "".join(commits[:1]), self._env, has_filters, is_partial
            )
        except OSError as error:
            raise OurFault(
                f"the checkout {tree.top} cannot be read: {error.strerror}", hint="check the disk"
            ) from error
        finally:
            with trio.CancelScope(shield=True), suppress(OSError):
                await trio.to_thread.run_sync(_empty, folder)
                self._spare.append(folder)

    def _config(self, stated: Mapping[str, str], *, is_users: bool) -> dict[str, str]:
        copied = {name: value for name, value in stated.items() if re.fullmatch(_COPIED, name)}
        for name, usual in (("core.excludesfile", "ignore"), ("core.attributesfile", "attributes")) if is_users else ():
            path = copied.get(name, f"{self._user_files}/{usual}")
            copied[name] = self._home + path[1:] if path.startswith("~/") else path
        return {**copied, "core.bare": "false", "branch.main.remote": ".", "branch.main.merge": "refs/heads/upstream"}

    def remove_spare(self) -> None:
        """Delete the emptied folders, when no further repository is needed."""
        while self._spare:
            shutil.rmtree(self._spare.pop(), ignore_errors=True)

    def remove_leftovers(self) -> None:
        """Delete the private repositories of an earlier start; call it before any is in use."""
        for folder in self._folder.glob(f"{TEMPORARY}*"):
            shutil.rmtree(folder, ignore_errors=True)


def _fill(folder: Path, tree: WorkTree, commits: list[str], sha256: bool) -> None:
    folder.parent.mkdir(mode=0o700, exist_ok=True)
    for name in ("refs/heads", "objects/info", "info"):
        (folder / name).mkdir(parents=True, exist_ok=True)
    set_work_tree(folder, Path(tree.top), sha256=sha256)
    add_alternate(folder, Path(tree.common_dir, "objects"))
    (folder / "HEAD").write_text("ref: refs/heads/main\n")
    for name, commit in zip(("main", "upstream"), commits, strict=False):
        (folder / "refs/heads" / name).write_text(f"{commit}\n")
    shared = dict.fromkeys(("shallow", "info/exclude", "info/attributes"), tree.common_dir)
    for name, source in {**shared, "info/sparse-checkout": tree.git_dir}.items():
        if (content := read_start(f"{source}/{name}", INFO_BYTES_MAX)) is not None:
            (folder / name).write_bytes(content)
    with (folder / "info/attributes").open("ab") as file:
        file.write(b"\n* -filter\n")
    _copy_index(f"{tree.git_dir}/index", folder / "index")
    with suppress(ValueError):  # A NUL in the path, which glob ignores in older Pythons.
        for part in islice(Path(tree.git_dir).glob("sharedindex.*"), SHARED_INDEXES_MAX):
            (folder / part.name).symlink_to(part)


def _empty(folder: Path) -> None:
    with os.scandir(folder) as entries:
        for entry in entries:
            _empty(Path(entry.path)) if entry.is_dir(follow_symlinks=False) else os.unlink(entry.path)


def _copy_index(source: str, target: Path) -> None:
    """Copy an index with its time, by which git knows which entries are too recent to be trusted."""
    if not os.path.lexists(source):
        return
    handle = open_plain(source, follow=True)
    if handle is None:
        raise Refused(f"{source} is not a readable file", reason="git")
    with os.fdopen(handle, "rb") as file, target.open("wb") as copy:
        found = os.fstat(handle)
        if found.st_size > INDEX_BYTES_MAX:
            raise Refused(f"{source} is larger than {INDEX_BYTES_MAX >> 20} MiB", reason="limit")
        for _ in range(0, found.st_size, 1 << 16):
            copy.write(file.read(1 << 16))
    os.utime(target, ns=(found.st_atime_ns, found.st_mtime_ns))
