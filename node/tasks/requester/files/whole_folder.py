"""Scans a work tree's ignored files, and chooses those that are sent. No link is followed."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple
from unicodedata import normalize

from mesh.base.crypto import digest
from mesh.base.printable import escaped_exactly
from node.base.git.tree_check import BadTree, case_clashes, check_path, is_git_name
from node.base.git.untracked import AS_CHOSEN
from node.base.messages.extra_files import EMPTY_MARK, MACHINE_BOUND, stored_path
from node.base.system.files import read_plain
from node.tasks.requester.files.archive_members import is_archive
from node.tasks.requester.files.private_files import (
    DATABASE_MARKS,
    Origin,
    Private,
    classify,
    has_private_name,
    is_private_path,
)
from node.tasks.requester.files.tracked_files import TrackedFiles, read_cached
from node.tasks.requester.files.withheld_copies import COPY, NAMESAKE, SECRET, UNSEARCHED, VALUE, Finding, WithheldFiles
from node.tasks.state.builds import is_configured_build
from node.tasks.state.ignored_files import EDITORS_FOLDERS, OF_EDITOR
from node.tasks.state.left_output import folders_of, parents
from node.undo.build_output import TOOL_FOLDERS, is_named_like_output, is_tool_folder

FOLDER_BYTES_MAX = 200_000_000
"""Size of all ignored files that are sent; above it, the largest parts are left out."""
FOLDER_FILES_MAX = 20_000
"""Number of these files, with the same effect."""

INSTALLED, BOUND, NESTED, LARGE = "installed or cached", "absolute paths", "another repository", "too large"
FOREIGN, UNREADABLE, PARTIAL = "for another system", "unreadable", "rest of that build"
DECLINED, CLASH = AS_CHOSEN, "names differ only by case"
"""Reasons for which a path is left out."""
WITHHELD = (SECRET, COPY, NAMESAKE, VALUE, DECLINED, UNREADABLE, PARTIAL, CLASH, UNSEARCHED)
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
_GENERATED = re.compile(r"(^|/)(gen|generated|__generated__)/")
_GENERATED_MARK = re.compile(rb"(?i)@generated|(code|auto)[- ]?generated|do not edit")
_OF_PACKAGE = ("lib", "es", "esm", "cjs")
"""Ignored folders that are builds if they lie beside a ``package.json``."""


class _Classification(NamedTuple):
    """A file's kind, or the reason to omit it; None for a file that is omitted without a note."""

    kind: str | None
    is_by_name: bool = False
    is_generated: bool = False
    is_archive: bool = False


@dataclass(slots=True)
class Part:
    """One ignored file, or with a final slash one folder, as git lists it.

    Attributes:
        files: The files and empty folders in it that could be sent.
        left_out: The reason for each other path in it.
        native: Those of the files that are machine code.
        archives: Those that are archives.
        is_generated: It is a folder that a tool has written, and of no use in part.
        skip_reason: The reason for which none of it is sent, if any.
        marks: If it is a build that contains withheld content, the :func:`mark_of` each piece of that.
        cause: A sentence about one such piece.
    """

    root: str
    files: dict[str, os.stat_result] = field(default_factory=dict)
    left_out: dict[str, str] = field(default_factory=dict)
    native: list[str] = field(default_factory=list)
    archives: set[str] = field(default_factory=set)
    is_generated: bool = False
    size_bytes: int = 0
    skip_reason: str = ""
    marks: set[bytes] = field(default_factory=set)
    cause: str = ""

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


def ignored_origin(path: str, *, in_build: bool) -> Origin:
    """Return the :class:`Origin` of an ignored file."""
    if is_build_output(path):
        return Origin.BUILT
    return Origin.IN_BUILD if in_build else Origin.IGNORED


def is_build_folder(top: Path | str, root: str) -> bool:
    """Check whether one of git's ignored entries is a folder with a build or with generated code, by its name."""
    above, name = os.path.split(root.removesuffix("/"))
    if not root.endswith("/") or name in ("venv", ".venv", ".nyc_output") or _INSTALLED.search(name):
        return False
    if name in _OF_PACKAGE:
        return os.path.lexists(f"{top}/{above}/package.json")
    return is_build_output(f"{name}/") or _GENERATED.search(root) is not None


def find_parts(
    top: Path,
    ignored: Iterable[str],
    sent: Collection[str],
    declined: Collection[str],
    tracked: Callable[[], TrackedFiles],
    allowed: Collection[bytes] = (),
    key: bytes = b"",
) -> list[Part]:
    """Search the paths that git lists as ignored. It blocks.

    Args:
        top: Top of the work tree.
        ignored: Those paths.
        sent: Paths that are sent by their names, and so are not searched.
        declined: Paths that the person keeps here.
        tracked: Lists the tracked files, which few searches need.
        allowed: The marks that a build may have and still be sent.
        key: Keeps a stored mark from revealing a password.
    """
    parts = list_parts(top, ignored, sent, declined, tracked)
    withheld = find_withheld(top, parts, set(declined).difference(sent), tracked)
    files = {path: state for part in parts for path, state in part.files.items()}
    found = withheld.search(files, {path for part in parts for path in part.archives})
    for part in parts:
        _withhold(part, {path: found[path] for path in part.files if path in found}, allowed, key)
    return [part for part in parts if part.files or part.left_out or part.skip_reason]


def list_parts(
    top: Path,
    ignored: Iterable[str],
    sent: Collection[str],
    declined: Collection[str],
    tracked: Callable[[], TrackedFiles],
) -> list[Part]:
    """Like :func:`find_parts`, but without the search for copies of withheld files."""
    reasons = dict.fromkeys(declined, DECLINED) | dict.fromkeys(sent, "")
    around = cache(partial(_find_around, str(top), reasons))
    parts: list[Part] = []
    for root in sorted(ignored):
        # Git lists a folder that has only ignored files, and those files too.
        if not (parts and parts[-1].root.endswith("/") and root.startswith(parts[-1].root)):
            parts.append(around(os.path.dirname(root.removesuffix("/"))) or _search(str(top), root, reasons, tracked))
    return parts


def find_withheld(
    top: Path, parts: list[Part], declined: Collection[str], tracked: Callable[[], TrackedFiles]
) -> WithheldFiles:
    """Collect the private files of some parts, and the declined ones. It blocks."""
    private = [path for part in parts for path, why in part.left_out.items() if why == SECRET]
    generated = tuple(part.root for part in parts if part.is_generated)
    return WithheldFiles(str(top), [*private, *declined], generated, tracked)


def mark_of(root: str, secret: bytes, key: bytes) -> bytes:
    """Return a keyed fingerprint of withheld content in one build."""
    return digest(os.fsencode(root), secret, size=16, key=key, person=b"hivemesh-mark")


def _withhold(part: Part, found: Mapping[str, list[Finding]], allowed: Collection[bytes], key: bytes) -> None:
    """Remove the files with withheld content from a part; a generated folder is then withheld as a whole."""
    can_be_approved = (part.is_build or part.is_generated) and not any(
        why in WITHHELD for why in part.left_out.values()
    )
    for path, findings in found.items():
        for why, source, secret in findings:
            mark = mark_of(part.root, secret, key)
            if secret and mark in allowed:
                continue
            can_be_approved = can_be_approved and bool(secret)
            part.marks.add(mark)
            part.files.pop(path, None)
            part.left_out.setdefault(path, why)
            cause = why.replace("a withheld file", escaped_exactly(source))
            part.cause = part.cause or f"{escaped_exactly(path)}: {cause}"
    if not can_be_approved:  # No approval would send it.
        part.marks.clear()
    if (part.files or part.cause) and part.is_generated and any(why in WITHHELD for why in part.left_out.values()):
        part.skip_reason = PARTIAL
    if part.files:
        part.size_bytes = sum(state.st_size for state in part.files.values() if stat.S_ISREG(state.st_mode))


def find_clashing(parts: list[Part]) -> set[str]:
    """Return the roots of the parts that a disk which ignores case cannot store."""
    files = [path for part in parts for path in part.files]
    clashes = {_folded(path) for path in case_clashes([os.fsencode(path) for path in {*files, *folders_of(files)}])}
    if not clashes:
        return set()
    return {part.root for part in parts if not clashes.isdisjoint(map(_folded, {*part.files, *folders_of(part.files)}))}


def _folded(path: str) -> str:
    return normalize("NFC", os.fsencode(path).decode(errors="replace")).casefold()


def choose_parts(
    parts: list[Part], *, is_same_system: bool, is_rebuilt: Callable[[str], bool], clashing: Collection[str] = ()
) -> WholeFolder:
    """Decide on the parts. A build tool would take half a build for a whole one, so all of it goes or none.

    ``is_rebuilt`` tells the files that the command must make itself, and ``clashing`` the roots that the worker's disk
    cannot store.
    """
    reasons = {part.root: part.skip_reason or (FOREIGN if part.native and not is_same_system else "") for part in parts}
    reasons |= dict.fromkeys(clashing, CLASH)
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
    # TypeScript does not look for the output that such a file lists.
    if LARGE in reasons.values() or any(part.is_generated and reasons[part.root] in WITHHELD for part in parts):
        reasons |= {part.root: PARTIAL for part in sent if part.root.endswith(".tsbuildinfo")}
    left_out = {path: why for part in parts for path, why in part.left_out.items()}
    left_out |= {root: why for root, why in reasons.items() if why and root not in left_out}
    return WholeFolder([part for part in parts if part.files and not reasons[part.root]], left_out)


def _breaks_build(part: Part, reason: str) -> bool:
    """Check whether the other parts of a build would be only half of it without this one."""
    if reason in (INSTALLED, NESTED) or (reason in (BOUND, *WITHHELD) and part.root.endswith("/")):
        return False  # It stands by itself.
    if reason == FOREIGN:
        return part.root.endswith(("/", ".o", ".obj", ".a"))
    return bool(reason) or part.left_out.get(part.root) in WITHHELD


def _find_around(top: str, reasons: Mapping[str, str], folder: str) -> Part | None:
    """Find a folder above an entry that keeps it from being sent. Having tracked files, it is no entry itself."""
    for above in parents(f"{folder}/"):
        if above in reasons or os.path.basename(above) in EDITORS_FOLDERS:
            return Part(f"{above}/", skip_reason=reasons.get(above, ""))
        if why := tool_folder_reason(f"{top}/{above}"):
            return Part(f"{above}/", skip_reason=why)
    return None


def without_tools_files(top: Path, ignored: Iterable[str]) -> list[str]:
    """Drop those of git's ignored entries that a worker makes itself or never needs, without a search. It blocks."""
    is_of_tool = cache(lambda folder: tool_folder_reason(f"{top}/{folder}") or _INSTALLED.search(folder))
    return [
        root
        for root in ignored
        if not (_BY_PRODUCT.search(root.removesuffix("/")) or OF_EDITOR.fullmatch(os.path.basename(root)))
        and not any(map(is_of_tool, parents(root)))
    ]


def tool_folder_reason(folder: str) -> str:
    """Return the reason to omit a folder that works only on this machine; empty for any other."""
    if is_configured_build(Path(folder)):
        return BOUND
    return INSTALLED if is_tool_folder(folder) or os.path.basename(folder) in MACHINE_BOUND else ""


def _search(top: str, root: str, reasons: Mapping[str, str], tracked: Callable[[], TrackedFiles]) -> Part:
    """Search one of git's entries. Its files are read only if it is small enough."""
    part = Part(root, skip_reason=BOUND if os.path.basename(root) == "CMakeCache.txt" else "")
    part.is_generated = root.endswith("/") and (part.is_build or is_build_folder(top, root))
    found: dict[str, os.stat_result] = {}
    waiting = [root.removesuffix("/")]
    while waiting and not part.skip_reason:
        path = waiting.pop()
        if reasons.get(path) == "" or _BY_PRODUCT.search(path) or os.path.basename(path) in EDITORS_FOLDERS:
            continue
        try:
            state = os.lstat(f"{top}/{path}")
            names = os.listdir(f"{top}/{path}") if stat.S_ISDIR(state.st_mode) else []
        except FileNotFoundError:
            continue
        except OSError:
            part.left_out[path] = UNREADABLE
            continue
        if path in reasons and not stat.S_ISDIR(state.st_mode):
            part.left_out[path] = DECLINED
            continue
        if stat.S_ISDIR(state.st_mode) and (why := reasons.get(path) or _folder_skip_reason(top, part, path, names)):
            part.left_out[f"{path}/"] = why
            part.skip_reason = why if f"{path}/" == root else ""
            continue
        found[path] = state
        waiting += [f"{path}/{name}" for name in names]
        part.size_bytes += state.st_size if stat.S_ISREG(state.st_mode) else 0
        if part.size_bytes > FOLDER_BYTES_MAX or len(found) > FOLDER_FILES_MAX:
            part.skip_reason = LARGE
    if not part.skip_reason:
        _add_files(top, part, found, tracked)
    return part


def _folder_skip_reason(top: str, part: Part, path: str, names: list[str]) -> str:
    if any(is_git_name(os.fsencode(name)) for name in names if name[:1] in ".gG"):
        return NESTED
    if why := tool_folder_reason(f"{top}/{path}"):
        return why
    if not DATABASE_MARKS.isdisjoint(names):
        return SECRET
    if part.root != f"{path}/" and part.is_build:  # Inside a build, folders are named after those of its source.
        return ""
    if _INSTALLED.search(path):
        return INSTALLED
    return SECRET if has_private_name(path, is_folder=True) else ""


def _add_files(top: str, part: Part, found: dict[str, os.stat_result], tracked: Callable[[], TrackedFiles]) -> None:
    in_build = is_build_output(part.root) or part.is_generated
    for path, state in found.items():
        verdict = read_cached(_classify, f"{top}/{path}", state, path, state.st_mode, in_build)
        kind = verdict.kind
        part.is_generated |= verdict.is_generated and path != part.root
        # A build copies resources, such as the migrations or the key of a test.
        may_be_copy = kind == SECRET and (in_build or not verdict.is_by_name)
        if kind == SECRET and stat.S_ISLNK(state.st_mode):
            if os.path.relpath(os.path.realpath(f"{top}/{path}"), os.path.realpath(top)) in tracked():
                kind = _PLAIN
        elif may_be_copy and tracked().has_copy(path, state, by_any_name=not verdict.is_by_name):
            kind = _PLAIN
        if kind in (_PLAIN, _NATIVE):
            part.files[path] = state
        elif kind is not None:
            part.left_out[path] = kind
        if kind == _NATIVE:
            part.native.append(path)
        if verdict.is_archive:
            part.archives.add(path)
    for folder in {path.rpartition("/")[0] for path in part.files}:
        part.files.pop(folder, None)


def _classify(place: str, size_bytes: int, path: str, mode: int, in_build: bool) -> _Classification:
    """Classify one file by its name and content."""
    name = os.path.basename(path)
    try:
        check_path(os.fsencode(stored_path(f"{path}/{EMPTY_MARK}")))
    except BadTree:
        return _Classification(UNREADABLE)
    if stat.S_ISDIR(mode):
        return _Classification(_PLAIN)
    if not (stat.S_ISREG(mode) or stat.S_ISLNK(mode)) or name == EMPTY_MARK or OF_EDITOR.fullmatch(name):
        return _Classification(None)
    if stat.S_ISLNK(mode) and name in (*TOOL_FOLDERS, *MACHINE_BOUND, "venv"):
        return _Classification(INSTALLED)
    origin = ignored_origin(path, in_build=in_build)
    if is_private_path(path, origin, is_folder=stat.S_ISLNK(mode) and os.path.isdir(place)):
        return _Classification(SECRET, is_by_name=True)
    if stat.S_ISLNK(mode):
        return _Classification(_PLAIN)
    content = read_plain(place, size_bytes)
    if content is None:
        return _Classification(UNREADABLE)
    if private := classify(path, content, origin):
        is_generated = private is Private.BY_CONTENT and _GENERATED_MARK.search(content, 0, 1024) is not None
        return _Classification(SECRET, is_generated=is_generated)
    if content.startswith(_NATIVE_STARTS) and not name.endswith(".class"):
        return _Classification(_NATIVE)
    return _Classification(_PLAIN, is_archive=is_archive(content))
