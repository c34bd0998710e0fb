"""The commit on which a step's new test must fail: the step's start, with the tests and dependencies of its result."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from node.jobs.branch.weakened_tests import rust_tests
from node.jobs.plan.file_kinds import is_source, is_test, lists_dependencies
from node.jobs.state.actions import Inspect
from node.tasks.apply.objects import LINK, Change, Entry, Objects

_RUST_MODULE = re.compile(
    r"^(?:#\[cfg[^\n]{0,200}\n){0,4}(?:pub(?:\([^)\n]{0,100}\))? )?mod (\w{1,200});", re.MULTILINE
)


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
