"""Compares a step's result with the commit that it started from, by object ids; nothing of the result runs."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial

import trio

from node.base.messages.tasks import SETUP_PATH
from node.jobs.branch.aliases import Links, folded
from node.jobs.branch.base import as_text, named
from node.jobs.branch.weakened_tests import changed_lines, find_weakened, rust_tests
from node.jobs.plan.command_files import find_pinned
from node.jobs.plan.file_kinds import is_source, is_test, lists_dependencies
from node.jobs.plan.patterns import matches_any, names_exactly
from node.jobs.plan.protected import PROTECTED
from node.jobs.state.actions import Inspect
from node.jobs.state.events import Inspected
from node.tasks.apply.objects import LINK, Change, Entry, Objects

PATHS_MAX = 5_000
"""Paths in one list of an event; all are judged, and further ones are left out of the list."""
_MARKER = "^(<<<<<<<|>>>>>>>) "

_RUST_MODULE = re.compile(
    r"^(?:#\[cfg[^\n]{0,200}\n){0,4}(?:pub(?:\([^)\n]{0,100}\))? )?mod (\w{1,200});", re.MULTILINE
)


async def inspect_result(objects: Objects, action: Inspect, base: str) -> Inspected:
    """Sort the changes of a result by what they mean for its step.

    Args:
        objects: The repository's objects.
        action: The result and the step's rights.
        base: The job's base, whose files decide what is pinned.
    """
    changes = await objects.changes(action.old, action.new)
    if not changes:
        return Inspected(id=action.id)
    before = await objects.files(action.old)
    tracked = before if action.old == base else await objects.files(base)
    links = [
        (path, entry)
        for path, entry in (*before.items(), *((one.path, one.after) for one in changes))
        if entry and entry.mode == LINK
    ]
    marked = await objects.changes(action.old, action.new, f"-G{_MARKER}")
    tests = [one for one in changes if is_test(one.path) or one.path.endswith(".rs")]
    setup = tracked.get(SETUP_PATH)
    texts = await objects.texts(
        [setup, *(entry for _, entry in links), *(side for one in (*marked, *tests) for side in one[1:])]
    )

    script = _text(texts, setup)
    if setup and setup.mode == LINK:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(SETUP_PATH), script))
        script = f"./{target}\n" + _text(await objects.texts([tracked.get(target)]), tracked.get(target))

    def judge() -> Inspected:
        pinned = find_pinned([*action.commands, script], action.verifiers, action.cwd, tracked)
        names = Links((path, _text(texts, entry)) for path, entry in links).names
        paths = [one.path for one in changes]
        granted = partial(names_exactly, action.owns or ())
        is_forbidden, is_guarded, is_pinned = (
            _Guard(action.protect),
            _Guard((*PROTECTED, *action.protected)),
            _Guard((), pinned),
        )
        return Inspected(
            id=action.id,
            changed=listed(paths),
            created=listed(one.path for one in changes if one.before is None),
            unowned=listed(
                path
                for path in paths
                if action.owns is not None
                and path not in action.added
                and not matches_any((*action.owns, *action.generated), path)
            ),
            protected=listed(
                one.path
                for one in changes
                if is_forbidden(names(one.path), one) or (not granted(one.path) and is_guarded(names(one.path), one))
            ),
            pinned=listed(one.path for one in changes if not granted(one.path) and is_pinned(names(one.path), one)),
            weakened=tuple(map(as_text, find_weakened(_versions(tests, texts)))),
            changed_tests=tuple(map(as_text, (*changed_lines(_versions(tests, texts)), *_unread(tests, texts)))),
            markers=listed(one.path for one in marked if _has_new_markers(one, texts)),
            red=red,
        )

    red = await write_tests_only(objects, action, changes, texts) if action.test or action.needs_tests_only else ""
    return await trio.to_thread.run_sync(judge)


class _Guard:
    """Tells whether a change reaches one of some patterns or paths, under any of its names."""

    def __init__(self, patterns: Iterable[str], paths: Iterable[str] = ()) -> None:
        self._patterns = tuple(map(_folded_pattern, patterns))
        self._paths = {folded(path) for path in paths}
        self._folders = {
            one[:at] for one in (*self._patterns, *self._paths) for at, char in enumerate(one) if char == "/"
        }

    def __call__(self, names: Collection[str], change: Change) -> bool:
        is_link = any(side is not None and side.mode == LINK for side in change[1:])
        for name in map(folded, names):
            if name in self._paths or matches_any(self._patterns, name):
                return True
            # A link can stand for a folder with anything in it.
            if is_link and (name in self._folders or matches_any(self._patterns, f"{name}/-")):
                return True
        return False


def _folded_pattern(pattern: str) -> str:
    return "/".join(name if name in (".", "..") else folded(name) for name in pattern.split("/"))


def listed(paths: Iterable[str]) -> tuple[str, ...]:
    """Return paths as a list of an event."""
    return tuple(map(as_text, list(paths)[:PATHS_MAX]))


def _text(texts: Mapping[str, str], entry: Entry | None) -> str:
    return "" if entry is None else texts.get(entry.id, "")


def _versions(changes: Iterable[Change], texts: Mapping[str, str]) -> list[tuple[str, str, str | None]]:
    readable = (one for one in changes if all(side is None or side.id in texts for side in one[1:]))
    return [
        (one.path, _text(texts, one.before), None if one.after is None else texts[one.after.id]) for one in readable
    ]


def _unread(changes: Iterable[Change], texts: Mapping[str, str]) -> list[str]:
    """Name the changed tests that are too large to compare."""
    paths = [
        one.path
        for one in changes
        if one.before and is_test(one.path) and any(side and side.id not in texts for side in one[1:])
    ]
    return [f"too large to show: {named(paths)}"] if paths else []


def _has_new_markers(change: Change, texts: Mapping[str, str]) -> bool:
    if change.after is not None and change.after.id not in texts:
        return True
    before, after = (len(re.findall(_MARKER, _text(texts, side), re.MULTILINE)) for side in change[1:])
    return after > before


async def write_tests_only(
    objects: Objects, action: Inspect, changes: Sequence[Change], texts: Mapping[str, str]
) -> str:
    """Write that commit; equal arguments give the same one.

    Args:
        objects: The repository's objects.
        action: The result, and the name of its test.
        changes: The files that the result changed.
        texts: The contents of the Rust files among them, by their ids.
    """
    named = action.test.partition("::")[0].removeprefix("./")
    files: dict[str, Entry | None] = {}
    # A test that only lacks a new dependency proves nothing, unless that dependency is all that the step changes.
    has_code = any(is_source(one.path) for one in changes)
    for path, before, after in changes:
        if is_test(path) or path == named or (has_code and lists_dependencies(path)):
            files[path] = after
        elif path.endswith(".rs") and after is not None and after.mode != LINK and after.id in texts:
            text = _with_rust_tests(texts.get(before.id, "") if before else "", texts[after.id])
            files[path] = Entry(after.mode, await objects.write_blob(text.encode("utf-8", "surrogateescape")))
    old = await objects.read_commit(action.old)
    tree = await objects.with_files(old.tree, files)
    if tree == old.tree:
        return action.old
    return await objects.write_commit(tree, [action.old], "The tests of the step, without its code", old.signature)


def _with_rust_tests(old: str, new: str) -> str:
    """Put the new module of tests into the old source. New modules are declared too, or their tests are not found."""
    (start, end), (new_start, new_end) = rust_tests(old), rust_tests(new)
    known = set(_RUST_MODULE.findall(old))
    modules = [one[0] for one in _RUST_MODULE.finditer(new[:new_start] + new[new_end:]) if one[1] not in known]
    if not modules and old[start:end] == new[new_start:new_end]:
        return old
    return "\n".join((old[:start] + old[end:], *modules, new[new_start:new_end], ""))
