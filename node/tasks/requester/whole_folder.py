"""Chooses the ignored files that go with a folder that is sent as it is. No link is followed."""

from __future__ import annotations

import os
import re
import stat
import time
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from functools import cache, lru_cache, partial
from pathlib import Path

from node.base.git.tree_check import BadTree, check_path, is_git_name
from node.base.messages.extra_files import EMPTY_MARK, MACHINE_BOUND, stored_path
from node.base.system.files import read_plain
from node.tasks.requester.ignored_secrets import DATABASE_MARKS, has_private_content, has_private_name
from node.tasks.state.builds import is_configured_build
from node.tasks.state.ignored_files import EDITORS_FOLDERS, OF_EDITOR, SETTLED_NS
from node.tasks.state.left_output import parents
from node.undo.build_output import TOOL_FOLDERS, is_named_like_output, is_tool_folder

FOLDER_BYTES_MAX = 200_000_000
"""Size of all ignored files that are sent; above it, the largest parts are left out."""
FOLDER_FILES_MAX = 20_000
"""Number of these files, with the same effect."""
VERDICTS_MAX = 50_000

INSTALLED, BOUND, NESTED, LARGE = "installed or cached", "absolute paths", "another repository", "too large"
FOREIGN, SECRET, UNREADABLE, PARTIAL = "for another system", "may be private", "unreadable", "rest of that build"
"""Reasons for which a path is left out."""
WITHHELD = (SECRET, UNREADABLE, PARTIAL)
"""Those of them for which the worker has nothing in the path's place."""
_PLAIN, _NATIVE = "", "native"
_NATIVE_STARTS = (b"\x7fELF", b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe", b"!<arch>")
_INSTALLED = re.compile(
    r"(?i)(^|/)([^/]*cache|[^/]*\.egg-info|\.terraform|\.direnv|\.pnpm-store|vendor/bundle|\.yarn/unplugged)$"
)
_BY_PRODUCT = re.compile(r"(^|/)(__pycache__|\.husky/_|\.coverage|\.[a-z]+cache|[^/]*\.(pyc|pid)|\.aider\.[^/]*)$")
_OF_BUILD = re.compile(
    r"(^|/)(Makefile|config\.(h|status)|libtool|stamp-h\d*|build\.ninja|\.ninja_\w+|CMakeCache\.txt|[^/]*\.cmake"
    r"|\.deps/|\.libs/|\.dirstamp)$"
)
_NO_BUILD = re.compile(r"(^|/)(vendor|coverage|htmlcov|Pods|bower_components)/|\.log$")


@dataclass(slots=True)
class Part:
    """One ignored file, or with a final slash one folder, as git lists it.

    Attributes:
        files: The files and empty folders in it that could be sent.
        left_out: The reason for each other path in it.
        native: Those of the files that are machine code.
        why_not: The reason for which none of it is sent, if any.
    """

    root: str
    files: dict[str, os.stat_result] = field(default_factory=dict)
    left_out: dict[str, str] = field(default_factory=dict)
    native: list[str] = field(default_factory=list)
    size_bytes: int = 0
    why_not: str = ""

    @property
    def is_build(self) -> bool:
        """True if it is known to be output of a build."""
        return is_build_output(self.root) or self.native == [self.root]


@dataclass(frozen=True, slots=True)
class WholeFolder:
    """The parts that are sent, and the reason for each path that is not; folders have a final slash."""

    parts: list[Part]
    left_out: dict[str, str]

    @property
    def files(self) -> dict[str, os.stat_result]:
        """The states of all files and empty folders that are sent."""
        return {path: state for part in self.parts for path, state in part.files.items()}


def is_build_output(path: str) -> bool:
    """Check the name of an ignored file, or of a folder with a final slash."""
    return (is_named_like_output(path) or _OF_BUILD.search(path) is not None) and _NO_BUILD.search(path) is None


def find_parts(top: Path, ignored: Iterable[str], skipped: Collection[str]) -> list[Part]:
    """Search the paths that git lists as ignored, but for some that are dealt with otherwise. It blocks."""
    around = cache(partial(_find_around, str(top), skipped))
    parts: list[Part] = []
    for root in sorted(ignored):
        # Git lists a folder that has only ignored files, and those files too.
        if not (parts and parts[-1].root.endswith("/") and root.startswith(parts[-1].root)):
            parts.append(around(os.path.dirname(root.removesuffix("/"))) or _search(str(top), root, skipped))
    return [part for part in parts if part.files or part.left_out or part.why_not]


def choose_parts(parts: list[Part], *, is_same_system: bool, is_rebuilt: Callable[[str], bool]) -> WholeFolder:
    """Decide on the parts. A build tool would take half a build for a whole one, so all of it goes or none.

    ``is_rebuilt`` tells the files that the command must make itself.
    """
    reasons = {part.root: part.why_not or (FOREIGN if part.native and not is_same_system else "") for part in parts}
    size_bytes = files = 0
    shares = {part.root: part.size_bytes / FOLDER_BYTES_MAX + len(part.files) / FOLDER_FILES_MAX for part in parts}
    for part in sorted((part for part in parts if not reasons[part.root]), key=lambda part: shares[part.root]):
        size_bytes += part.size_bytes
        files += len(part.files)
        if size_bytes > FOLDER_BYTES_MAX or files > FOLDER_FILES_MAX:
            reasons[part.root] = LARGE
    build = [part for part in parts if part.is_build]
    if any(_breaks_build(part, reasons[part.root]) or any(map(is_rebuilt, part.files)) for part in build):
        reasons |= {part.root: reasons[part.root] or PARTIAL for part in build}
    sent = [part for part in parts if not reasons[part.root]]
    if LARGE in reasons.values():  # TypeScript does not look for the output that such a file lists.
        reasons |= {part.root: PARTIAL for part in sent if part.root.endswith(".tsbuildinfo")}
    left_out = {path: why for part in parts for path, why in part.left_out.items()}
    left_out |= {root: why for root, why in reasons.items() if why and root not in left_out}
    return WholeFolder([part for part in parts if part.files and not reasons[part.root]], left_out)


def _breaks_build(part: Part, reason: str) -> bool:
    """Check whether the other parts of a build would be only half of it without this one."""
    if reason in (INSTALLED, NESTED) or (reason == BOUND and part.root.endswith("/")):
        return False  # It stands by itself.
    if reason == FOREIGN:
        return part.root.endswith(("/", ".o", ".obj", ".a"))
    return bool(reason) or not {SECRET, UNREADABLE}.isdisjoint(part.left_out.values())


def _find_around(top: str, skipped: Collection[str], folder: str) -> Part | None:
    """Find a folder above an entry that keeps it from being sent. Having tracked files, it is no entry itself."""
    for above in parents(f"{folder}/"):
        if above in skipped or os.path.basename(above) in EDITORS_FOLDERS:
            return Part(f"{above}/")
        if why := _why_not_tools(f"{top}/{above}"):
            return Part(f"{above}/", why_not=why)
    return None


def _why_not_tools(folder: str) -> str:
    if is_configured_build(Path(folder)):
        return BOUND
    return INSTALLED if is_tool_folder(folder) or os.path.basename(folder) in MACHINE_BOUND else ""


def _search(top: str, root: str, skipped: Collection[str]) -> Part:
    """Search one of git's entries. Its files are read only if it is small enough."""
    part = Part(root, why_not=BOUND if os.path.basename(root) == "CMakeCache.txt" else "")
    found: dict[str, os.stat_result] = {}
    waiting = [root.removesuffix("/")]
    while waiting and not part.why_not:
        path = waiting.pop()
        if path in skipped or _BY_PRODUCT.search(path) or os.path.basename(path) in EDITORS_FOLDERS:
            continue
        try:
            state = os.lstat(f"{top}/{path}")
            names = os.listdir(f"{top}/{path}") if stat.S_ISDIR(state.st_mode) else []
        except FileNotFoundError:
            continue
        except OSError:
            part.left_out[path] = UNREADABLE
            continue
        if stat.S_ISDIR(state.st_mode) and (why := _why_not_folder(top, part, path, names)):
            part.left_out[f"{path}/"] = why
            part.why_not = why if f"{path}/" == root else ""
            continue
        found[path] = state
        waiting += [f"{path}/{name}" for name in names]
        part.size_bytes += state.st_size if stat.S_ISREG(state.st_mode) else 0
        if part.size_bytes > FOLDER_BYTES_MAX or len(found) > FOLDER_FILES_MAX:
            part.why_not = LARGE
    if not part.why_not:
        _add_files(top, part, found)
    return part


def _why_not_folder(top: str, part: Part, path: str, names: list[str]) -> str:
    if any(is_git_name(os.fsencode(name)) for name in names if name[:1] in ".gG"):
        return NESTED
    if why := _why_not_tools(f"{top}/{path}"):
        return why
    if not DATABASE_MARKS.isdisjoint(names):
        return SECRET
    if part.root != f"{path}/" and part.is_build:  # Inside a build, folders are named after those of its source.
        return ""
    if _INSTALLED.search(path):
        return INSTALLED
    return SECRET if has_private_name(path, is_folder=True) else ""


def _add_files(top: str, part: Part, found: dict[str, os.stat_result]) -> None:
    settled_ns = time.time_ns() - SETTLED_NS
    for path, state in found.items():
        judge = _judge if state.st_ctime_ns < settled_ns else _judge.__wrapped__
        verdict = judge(top, path, state.st_mode, state.st_size, (state.st_ino, state.st_mtime_ns, state.st_ctime_ns))
        if verdict in (_PLAIN, _NATIVE):
            part.files[path] = state
        elif verdict is not None:
            part.left_out[path] = verdict
        if verdict == _NATIVE:
            part.native.append(path)
    for folder in {path.rpartition("/")[0] for path in part.files}:
        part.files.pop(folder, None)
    part.size_bytes = sum(state.st_size for state in part.files.values() if stat.S_ISREG(state.st_mode))


@lru_cache(VERDICTS_MAX)
def _judge(top: str, path: str, mode: int, size_bytes: int, version: tuple[int, ...]) -> str | None:
    """Return a file's kind, or the reason to leave it out; None for one that nobody misses. A version is read once."""
    name = os.path.basename(path)
    try:
        check_path(os.fsencode(stored_path(f"{path}/{EMPTY_MARK}")))
    except BadTree:
        return UNREADABLE
    if stat.S_ISDIR(mode):
        return _PLAIN
    if not (stat.S_ISREG(mode) or stat.S_ISLNK(mode)) or name == EMPTY_MARK or OF_EDITOR.fullmatch(name):
        return None
    if stat.S_ISLNK(mode):
        return INSTALLED if name in (*TOOL_FOLDERS, *MACHINE_BOUND, "venv") else _PLAIN
    is_built = is_build_output(path)
    above = () if is_built else parents(path)
    if has_private_name(path, is_folder=False) or any(has_private_name(one, is_folder=True) for one in above):
        return SECRET
    content = read_plain(f"{top}/{path}", size_bytes)
    if content is None:
        return UNREADABLE
    if has_private_content(name, content, is_built=is_built or "vendor" in path.split("/")):
        return SECRET
    return _NATIVE if content.startswith(_NATIVE_STARTS) and not name.endswith(".class") else _PLAIN
