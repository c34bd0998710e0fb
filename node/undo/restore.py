"""Puts a copy back. A person asked for it, so git runs with their settings and filters, as if they had typed the
commands.
"""

from __future__ import annotations

import difflib
import filecmp
import os
import shutil
import stat
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

from mesh.base.errors import OurFault, Refused
from node.base.projects.work_tree import WorkTree, is_within, resolved
from node.base.system.files import read_plain
from node.undo.folders import Parents
from node.undo.loss import BUILD_OUTPUT, DELETED, Deadline, GitError, Loss, NotSaved
from node.undo.only_copies import SECONDS_MAX
from node.undo.output_copies import read_manifest
from node.undo.renames import Renames, followed
from node.undo.repository import Repository
from node.undo.save import set_aside
from node.undo.store import Copy

DIFF_BYTES_MAX = 200_000
"""Bytes of a file up to which a preview compares it."""
Source = tuple[str, int]
"""A file or link with the content to restore, and the mode that it gets."""
_REFS = ("HEAD", "packed-refs", "refs", "reftable", "worktrees")


@dataclass
class Plan:
    """The things to restore, by absolute paths.

    Attributes:
        folders: Their permissions.
        absent: Files to delete.
        repositories: The parts that git puts back, as a manifest has them, each with the path of its ``pack``.
    """

    files: dict[str, Source] = field(default_factory=dict)
    folders: dict[str, int] = field(default_factory=dict)
    absent: list[str] = field(default_factory=list)
    repositories: list[dict[str, Any]] = field(default_factory=list)


class Restored(NamedTuple):
    """The outcome of putting a copy back.

    Attributes:
        replaced: Copy of what was overwritten; None if nothing was, or all of it exists elsewhere.
        notes: What came back under another name.
        problems: What did not come back, and why.
        written: Paths of the files and index entries that changed, and names of refs.
    """

    replaced: Copy | None
    notes: list[str]
    problems: list[str]
    written: list[str]


def restore(store: str, copy: Copy, plan: Plan | None = None) -> Restored:
    """Put a copy back, after setting aside what it overwrites. The copy stays, so a second call completes an
    interrupted one. With a plan, only that is carried out.

    Raises:
        Refused: The place has become a link, or what is there cannot be set aside. Nothing was changed.
        OurFault: The copy is damaged, or a file cannot be written.
    """
    by_hand = f"its files are in {copy.folder}/files" if os.path.isdir(copy.folder) else "fix that, then try again"
    plan = plan or plan_of(copy)
    if resolved(copy.path) != copy.path:
        raise Refused(f"{copy.path} now leads elsewhere through a link", reason="link", hint=by_hand)
    try:
        files = {path: saved for path, saved in plan.files.items() if not is_back(path, *saved)}
        in_use = _git_folders_in_use(files)
        files = {
            path: saved
            for path, saved in files.items()
            if not any(is_within(path, one) and not is_within(path, f"{one}/objects") for one in in_use)
        }
        folders = [
            path
            for path in sorted(plan.folders)
            if first_obstacle(path) != path or not stat.S_ISDIR(os.lstat(path).st_mode)
        ]
        in_the_way = {first_obstacle(path) for path in (*files, *folders)} - {""}
        in_the_way |= {
            path for path in plan.absent if first_obstacle(path) == path and not stat.S_ISDIR(os.lstat(path).st_mode)
        }
        losses = [Loss(in_the_way, DELETED | {BUILD_OUTPUT})]
        losses += [Loss(_staged_otherwise(part), (), staged=True) for part in plan.repositories]
        replaced = set_aside(store, losses, what=f"hivemesh undo {copy.id}", by="you", spared=copy.id)
        done = Restored(replaced, [], [], [*files, *in_the_way.intersection(plan.absent)])
        done.notes.extend(
            f"{folder} stays as it is, because the saved one would move its branches; to get that, move it away first"
            for folder in in_use
        )
        if (
            copy.repository
            and not os.path.lexists(copy.path)
            and not os.path.lexists(copy.repository)
            and not any("/.git/" in path for path in files)
        ):
            done.notes.append(
                f"the repository that was in {copy.path} is gone; if you have moved it, move these files there"
            )
        parts = [_GitRestore(part, part["pack"], copy.id, done) for part in plan.repositories]
        # Git makes a linked work tree only in an empty folder, and only once its repository, which may be among the
        # files, is back.
        tops = [part["top"] for part in plan.repositories if part["is_unlinked"]]
        paths = {*files, *in_the_way, *folders}
        linked = {path for path in paths if any(is_within(path, top) for top in tops)}
        _write_files(files, in_the_way, folders, paths - linked)
        for part in parts:
            part.prepare()
        _write_files(files, in_the_way, folders, linked)
        for part in parts:
            part.finish()
        for path in reversed(folders):
            os.chmod(path, plan.folders[path])
    except NotSaved as error:
        raise Refused(
            f"what {copy.id} would overwrite cannot be saved for undo: {error.why}", reason="not_saved", hint=by_hand
        ) from None
    except OSError as error:
        raise OurFault(f"{copy.id} is not wholly back: {error.filename}: {error.strerror}", hint=by_hand) from None
    return done


def _git_folders_in_use(files: Mapping[str, Source]) -> list[str]:
    """Find the existing repositories in which writing some files would move a branch or HEAD."""
    found = set()
    for path in files:
        names = path.split("/")
        for folder in ("/".join(names[:at]) for at, name in enumerate(names) if name in _REFS):
            if all(os.path.exists(f"{folder}/{name}") for name in ("HEAD", "objects", "refs")):
                packed = os.fsdecode(read_plain(f"{folder}/packed-refs", 1 << 28) or b"")
                if (os.path.isfile(path) and os.path.getsize(path)) or f" {path[len(folder) + 1 :]}\n" in packed:
                    found.add(folder)
    return sorted(found)


def preview(plan: Plan, top: str) -> Iterator[str]:
    """Yield the lines of a unified diff from the present files to those of a plan; refs and the index are left out."""
    for path, (source, _) in sorted(plan.files.items()):
        name = path.removeprefix(top.rstrip("/") + "/")
        saved, now = (read_plain(one, DIFF_BYTES_MAX + 1) for one in (source, path))
        if saved is None or any(len(data) > DIFF_BYTES_MAX or b"\0" in data for data in (saved, now or b"")):
            yield f"{name}: not compared, because it is a link, binary or large"
        elif saved != now:
            yield from (f"--- {'/dev/null' if now is None else f'a/{name}'}", f"+++ b/{name}")
            old, new = (data.decode(errors="replace").splitlines() for data in (now or b"", saved))
            yield from list(difflib.unified_diff(old, new, lineterm=""))[2:]


def plan_of(copy: Copy, renames: Renames | None = None) -> Plan:
    """Read the plan that restores a whole copy, at the present place of its project.

    Raises:
        OurFault: The copy is damaged.
    """
    manifest = read_manifest(copy)
    if not copy.path or not manifest:
        raise OurFault(f"the description of {copy.id} is damaged", hint=f"its files are in {copy.folder}/files")
    place = partial(followed, renames=renames or {})
    return Plan(
        {
            os.path.join(copy.path, name): (f"{copy.folder}/files/{name}", mode)
            for name, mode in manifest["files"].items()
        },
        {place(path): mode for path, mode in manifest["folders"].items()},
        list(map(place, manifest["absent"])),
        [
            part
            | {"pack": f"{copy.folder}/{number}.pack"}
            | {"top": place(part["top"]), "common_dir": place(part["common_dir"])}
            for number, part in enumerate(manifest["repositories"])
        ],
    )


def is_back(path: str, saved: str, mode: int) -> bool:
    """Return whether a path has the content of a saved file, and a mode."""
    filecmp.clear_cache()  # It trusts size and time.
    size = os.lstat(saved).st_size  # Nothing is changed if a part of the copy is missing.
    with suppress(OSError):
        if os.lstat(path).st_size != size:  # The usual case, which needs no look at each folder above.
            return False
    if first_obstacle(path) != path or os.lstat(path).st_mode != mode:
        return False
    return os.readlink(path) == os.readlink(saved) if stat.S_ISLNK(mode) else filecmp.cmp(path, saved, shallow=False)


def _staged_otherwise(part: Mapping[str, Any]) -> list[str]:
    """Return the paths whose index entry would be replaced by another."""
    try:
        index = (
            Repository(WorkTree(part["top"]), Deadline(SECONDS_MAX)).index([*part["staged"]]) if part["staged"] else {}
        )
    except GitError:
        return []
    return [
        f"{part['top']}/{name}"
        for name, saved in part["staged"].items()
        if name in index and [[*entry[:3]] for entry in index[name]] != saved
    ]


def first_obstacle(path: str) -> str:
    """Return the link or file that stands where a folder of a path belongs, or else the path if it exists, or else
    nothing.
    """
    folder = ""
    for name in path.split("/")[1:]:
        folder += f"/{name}"
        try:
            if not stat.S_ISDIR(os.lstat(folder).st_mode):
                break
        except FileNotFoundError:
            return ""
    return folder


def _write_files(
    files: Mapping[str, tuple[str, int]], in_the_way: set[str], folders: list[str], chosen: set[str]
) -> None:
    """Put the chosen paths back; files get the present time, so that builds see them as changed."""
    with closing(Parents()) as parents:
        for path in sorted(in_the_way & chosen, reverse=True):
            at, name = parents.of(path)
            if stat.S_ISDIR(os.lstat(name, dir_fd=at).st_mode):
                shutil.rmtree(name, dir_fd=at)
            else:
                os.unlink(name, dir_fd=at)
        for path in chosen.intersection(folders):
            parents.of(f"{path}/.", make=True)
        for path in sorted(files.keys() & chosen):
            saved, mode = files[path]
            at, name = parents.of(path, make=True)
            if stat.S_ISLNK(mode):
                os.symlink(os.readlink(saved), name, dir_fd=at)
                continue
            with (
                open(os.open(saved, os.O_RDONLY | os.O_NOFOLLOW), "rb") as source,
                open(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600, dir_fd=at), "wb") as target,
            ):
                shutil.copyfileobj(source, target)
                os.fchmod(target.fileno(), mode & 0o777)


def run_git(top: str, *args: str, feed: str = "", index: str = "", git_dir: str = "", stdin: Any = None) -> str:
    """Run git in a folder with the person's settings, and return its output; raises GitError."""
    env = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("GIT_") or name.startswith("GIT_CONFIG")
    }
    env |= {
        "GIT_LITERAL_PATHSPECS": "1",
        "GIT_CEILING_DIRECTORIES": os.path.dirname(top),
        **({"GIT_INDEX_FILE": index} if index else {}),
    }
    place = [f"--git-dir={git_dir}"] if git_dir else ["-C", top]
    try:
        done = subprocess.run(
            ["git", "-c", "core.hooksPath=/dev/null", "-c", "core.fsmonitor=", *place, *args],
            env=env,
            capture_output=True,
            timeout=SECONDS_MAX,
            check=False,
            stdin=stdin,
            input=None if stdin else os.fsencode(feed),
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise GitError(f"git cannot be run: {error}") from None
    if done.returncode:
        lines = os.fsdecode(done.stderr).splitlines()
        raise GitError(next((line for line in lines if line.startswith(("fatal:", "error:"))), "git failed")[:200])
    return os.fsdecode(done.stdout)


class _GitRestore:
    """Puts back what git holds of one work tree; a failure is added to the outcome's problems."""

    def __init__(self, part: Mapping[str, Any], pack: str, copy_id: str, done: Restored) -> None:
        self._part, self._top, self._pack, self._copy_id, self._done = part, str(part["top"]), pack, copy_id, done
        self._git = partial(run_git, self._top)

    def prepare(self) -> None:
        """Add the saved objects to the repository, and make a linked work tree again."""
        part, common_dir = self._part, self._part["common_dir"]
        try:
            if os.path.exists(self._pack):
                with open(self._pack, "rb") as pack:
                    self._git("unpack-objects", "-q", git_dir=common_dir, stdin=pack)
            if part.get("contents") and part["staged"]:
                self._git("hash-object", "-w", "--no-filters", "--stdin-paths", feed="\n".join(part["contents"]))
            if part["is_unlinked"] and part["head"] and not WorkTree(self._top).git_dir:
                self._git("worktree", "add", "--force", "--no-checkout", *self._checkout(), git_dir=common_dir)
                self._git("read-tree", part["head"])
        except GitError as error:
            self._done.problems.append(f"the repository of {self._top} did not take its part back: {error}")

    def _checkout(self) -> list[str]:
        branch, head = self._part["branch"], self._part["head"]
        tip = self._refs().get(f"refs/heads/{branch}")
        if branch and tip is None:
            return ["-b", branch, self._top, head]
        if branch and tip != head:
            self._done.notes.append(
                f"the branch {branch} has moved since, so {self._top} is at its earlier commit, on no branch"
            )
        return [self._top, branch] if tip == head else ["--detach", self._top, head]

    def _refs(self) -> dict[str, str]:
        listed = self._git("for-each-ref", "--format=%(refname) %(objectname)", git_dir=self._part["common_dir"])
        return dict(line.split(" ") for line in listed.splitlines())

    def finish(self) -> None:
        """Put back committed files that are missing, the index, and the refs."""
        for name, step in (
            ("committed files", self._committed),
            ("staged changes", self._staged),
            ("branches and stashes", self._lost_refs),
        ):
            try:
                step()
            except GitError as error:
                self._done.problems.append(f"the {name} of {self._top} are not back: {error}")

    def _committed(self) -> None:
        missing = [entry for entry in self._part["committed"] if not first_obstacle(f"{self._top}/{entry[0]}")]
        if not missing:
            return
        with tempfile.TemporaryDirectory() as folder:
            self._git(
                "update-index",
                "-z",
                "--index-info",
                feed="".join(f"{mode} {object_id}\t{name}\0" for name, mode, object_id, _ in missing),
                index=f"{folder}/index",
            )
            self._git("checkout-index", "--all", index=f"{folder}/index")
        for name, mode, _, permissions in missing:
            self._done.written.append(f"{self._top}/{name}")
            if mode != "120000":
                with suppress(OSError):
                    os.chmod(f"{self._top}/{name}", permissions & 0o777)

    def _staged(self) -> None:
        staged, unstaged = self._part["staged"], self._part["unstaged"]
        if unstaged and self._git("rev-list", "--ignore-missing", "-n1", "HEAD", "--").strip() == self._part["head"]:
            listed = set(self._git("ls-files", "-z").split("\0"))
            staged = staged | {name: entries for name, entries in unstaged.items() if name not in listed}
        if not staged:
            return
        none = "0" * (64 if self._git("rev-parse", "--show-object-format").strip() == "sha256" else 40)
        lines = [f"0 {none}\t{name}\0" for name in staged]
        lines += [
            f"{mode} {object_id} {stage}\t{name}\0"
            for name, entries in staged.items()
            for mode, object_id, stage in entries
        ]
        self._git("update-index", "-z", "--replace", "--index-info", feed="".join(lines))
        self._done.written.extend(f"{self._top}/{name}" for name in staged)
        if intended := [name for name in self._part["intended"] if os.path.lexists(f"{self._top}/{name}")]:
            self._git(
                "add",
                "--intent-to-add",
                "--force",
                "--pathspec-from-file=-",
                "--pathspec-file-nul",
                feed="\0".join(intended),
            )

    def _lost_refs(self) -> None:
        if not self._part["refs"]:
            return
        refs, git_dir = self._refs(), self._part["common_dir"]
        stashed = (
            self._git("rev-list", "--walk-reflogs", "refs/stash", git_dir=git_dir).split()
            if "refs/stash" in refs
            else []
        )
        for name, object_id, message in reversed(self._part["refs"]):
            if name.startswith("stash@"):
                if object_id not in stashed:
                    self._done.written.append(name)
                    self._git(
                        "update-ref",
                        "--create-reflog",
                        "-m",
                        message or "restored",
                        "refs/stash",
                        object_id,
                        git_dir=git_dir,
                    )
                continue
            free = name if refs.get(name, object_id) == object_id else f"{name}-{self._copy_id}"
            if free != name:
                self._done.notes.append(f"{name} exists again, so the saved one is {free}")
            if free not in refs:
                self._done.written.append(free)
                self._git("update-ref", free, object_id, "", git_dir=git_dir)
        if added := {
            name: object_id
            for name, object_id, _ in self._part["refs"]
            if name.startswith("stash@") and object_id not in stashed
        }:
            now = self._git("rev-list", "--walk-reflogs", "refs/stash", git_dir=git_dir).split()
            places = {name: f"stash@{{{now.index(object_id)}}}" for name, object_id in added.items()}
            self._done.notes.extend(
                f"the saved {name} is now {place}" for name, place in places.items() if place != name
            )
