"""The control of a merge: the same code with the branch's version of everything that steers its checks.

A step that makes a check pass by changing tests, a manifest's scripts or a runner's settings is green by its own
rules. The checks therefore run on the control too. Honest work passes both, since new tests and new dependencies
do not make the old tests fail. Work that changes a behaviour with its tests passes if the approved plan named them.
"""

from __future__ import annotations

import posixpath
import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import NamedTuple

import trio

from node.jobs.branch.aliases import Links, folded
from node.jobs.branch.manifests import is_manifest, restore_checks_untrusted
from node.jobs.branch.weakened_tests import rust_tests
from node.jobs.plan.command_files import command_files, only_reads
from node.jobs.plan.file_kinds import TEST_SETTINGS, is_test
from node.jobs.state.actions import Merge
from node.tasks.apply.objects import LINK, Change, Entry, Objects

DEPTH_MAX = 4
"""Levels of scripts that call scripts; deeper ones are not followed."""

_RUNNER_FOLDERS = ("/node_modules/.bin/", "/.venv/bin/", "/venv/bin/")
_CHECK_SCRIPT = re.compile(r"(.*[/_.-])?(tests?|checks?|ci|lint|verify|runtests?|scripts?)([/_.-].*)?|.*\.mk")
_TAKES_OVER = re.compile(
    r"\bfunc (TestMain|init)\(|\b(os\._exit|os\.Exit|process\.exit|System\.exit|process::exit|pytest\.exit)\(|\bexit!|"
    r"\bat_?exit\b|\.only\b|\bf(it|describe)\(|\bfocus\b"
    r"|\bload_tests\b|\bpytest_plugins\b|\bsys\.modules\b|^(sys\.exit|exit|quit)\b|^raise SystemExit|\bTestCase\.\w+ "
    r"*=",
    re.MULTILINE,
)
"""Text by which a new test file can decide the outcome of the others."""
_SELECTED = re.compile(r"(?:::|\s(?:-k|-run)[ =]['\"^]{0,2})([tT]est\w+)")


class Control(NamedTuple):
    """The control of one merge.

    Attributes:
        steering: The changed files that steer a check; without any, there is no control.
        commands: The checks that must pass on it.
    """

    steering: tuple[str, ...] = ()
    tree: str = ""
    commands: tuple[str, ...] = ()


async def make_control(objects: Objects, action: Merge, merged: str) -> Control:
    """Write the control of a merge, if it needs one.

    Args:
        objects: The repository's objects.
        action: The merge.
        merged: Its tree.
    """
    commands = [command for command in dict.fromkeys(action.commands) if command and not only_reads(command)]
    if not commands:
        return Control()
    changes, branch_files = await objects.changes(action.onto, merged), await objects.files(action.onto)
    scripts = await _find_scripts(objects, commands, action.cwd, branch_files)
    links = {path: entry for path, entry in branch_files.items() if entry.mode == LINK}
    read = [
        one
        for one in changes
        if is_manifest(posixpath.basename(one.path)) or one.path.endswith(".rs") or is_test(one.path)
    ]
    texts = await objects.texts([*links.values(), *(side for one in read for side in one[1:])])
    rules = _Rules(
        branch_files, scripts, Links((path, texts.get(entry.id, "")) for path, entry in links.items()), texts
    )
    restored = await trio.to_thread.run_sync(rules.restored, changes, action.approved)
    if not restored:
        return Control()
    files: dict[str, Entry | None] = dict.fromkeys(_unneeded_tests(changes, commands, rules.folders))
    for path, version in restored.items():
        files[path] = (
            Entry(branch_files.get(path, Entry("100644", "")).mode, await objects.write_blob(version))
            if isinstance(version, bytes)
            else version
        )
    only_tests = all(path.endswith(".rs") or (_is_test_case(path) and not rules.only_steers(path)) for path in restored)
    selecting = [command for command in commands if only_tests and _selects_new_test(command, read, texts)]
    if selecting == commands:
        return Control()
    return Control(
        tuple(restored), await objects.with_files(merged, files), tuple(one for one in commands if one not in selecting)
    )


class _Rules:
    """Decides for each changed file which version the control has."""

    def __init__(
        self, branch_files: Mapping[str, Entry], scripts: Iterable[str], links: Links, texts: Mapping[str, str]
    ) -> None:
        self._scripts = {folded(path) for path in scripts}
        self._links = links
        self._texts = texts
        self._branch_files = branch_files
        self.folders = {path[:at] for path in branch_files for at, char in enumerate(path) if char == "/"}

    def restored(self, changes: Iterable[Change], approved: Collection[str]) -> dict[str, Entry | bytes | None]:
        """Return the control's version of each steering file: the branch's, a new content, or None for no file."""
        has_tests = any(map(is_test, self._branch_files))
        found: dict[str, Entry | bytes | None] = {}
        for one in changes:
            # The first tests of a repository bring their own settings, and there is nothing to evade.
            version = self._version(one) if has_tests or one.before else one.after
            if version != one.after and not (one.path in approved and self._is_plain_test(one)):
                found[one.path] = version
        return found

    def _version(self, change: Change) -> Entry | bytes | None:
        name = posixpath.basename(change.path)
        names = self._links.names(change.path)
        if change.before is None and self._is_of_new_project(change.path):
            return change.after
        if any(map(self.only_steers, names)) or (change.before and any(map(is_test, names))):
            return change.before
        if is_test(change.path):
            text = self._text(change.after)
            return None if _is_test_case(change.path) and (text is None or _TAKES_OVER.search(text)) else change.after
        if name == "go.mod" and change.before is None:
            # A new module takes its folder out of ``./...``.
            return (
                None
                if any(path.startswith(change.path.removesuffix(name)) and is_test(path) for path in self._branch_files)
                else change.after
            )
        if is_manifest(name) or name.endswith(".rs"):
            return self._mixed(name, change)
        return change.after

    def _is_plain_test(self, change: Change) -> bool:
        """Return whether a change can decide the outcome only of the tests in its own file."""
        old, new = self._text(change.before), self._text(change.after)
        return (
            (is_test(change.path) or change.path.endswith(".rs"))
            and not is_manifest(posixpath.basename(change.path))
            and not any(map(self.only_steers, self._links.names(change.path)))
            and old is not None
            and new is not None
            and not _taking_over(new) - _taking_over(old)
        )

    def _is_of_new_project(self, path: str) -> bool:
        """Return whether a file has settings for a new folder only; ``conftest.py`` reaches further."""
        folder, name = posixpath.split(folded(path))
        is_local = (
            name != "conftest.py"
            and bool(TEST_SETTINGS.fullmatch(name))
            and not is_test(path)
            and "/." not in f"/{folder}"
            and path not in self._scripts
        )
        return is_local and bool(folder) and posixpath.dirname(path) not in self.folders

    def only_steers(self, path: str) -> bool:
        """Return whether a file has no other purpose than to steer checks."""
        path = folded(path)
        return (
            path in self._scripts
            or bool(TEST_SETTINGS.fullmatch(posixpath.basename(path)))
            or any(one in f"/{path}" for one in _RUNNER_FOLDERS)
        )

    def _text(self, entry: Entry | None) -> str | None:
        return "" if entry is None else None if entry.mode == LINK else self._texts.get(entry.id)

    def _mixed(self, name: str, change: Change) -> Entry | bytes | None:
        """Restore a file that has both steering parts and others."""
        old, new = self._text(change.before), self._text(change.after)
        if change.before is None and name not in ("pyproject.toml", "setup.cfg"):
            return change.after
        if old is None or new is None:
            return change.before
        text = _restore_rust_tests(old, new) if name.endswith(".rs") else restore_checks_untrusted(name, old, new)
        return (
            change.after
            if text == new
            else change.before
            if text == old or change.after is None
            else text.encode("utf-8", "replace")
        )


def _taking_over(text: str) -> Counter[str]:
    return Counter(line for line in text.split("\n") if _TAKES_OVER.search(line))


def _restore_rust_tests(old: str, new: str) -> str:
    tests, (start, end) = old[slice(*rust_tests(old))], rust_tests(new)
    return new[:start] + tests + new[end:] if tests else new


def _is_test_case(path: str) -> bool:
    """Return whether a runner takes a file for tests, and not for their data."""
    return is_test(path) and path.endswith(
        (
            ".py",
            ".js",
            ".jsx",
            ".mjs",
            ".cjs",
            ".ts",
            ".tsx",
            ".go",
            ".rs",
            ".rb",
            ".java",
            ".kt",
            ".cs",
            ".php",
            ".swift",
            ".sh",
            ".bats",
        )
    )


def _unneeded_tests(changes: Iterable[Change], commands: Iterable[str], folders: Collection[str]) -> Iterator[str]:
    """List the new tests that the control goes without, since they may need new helpers; not those that a check or
    Rust's ``mod`` names.
    """
    words = {word for command in commands for word in re.split(r"[^\w-]+", command)}
    for one in changes:
        if (
            one.before is None
            and _is_test_case(one.path)
            and not (one.path.endswith(".rs") and "/src/" in f"/{one.path}")
        ):
            *above, name = one.path.split("/")
            new_folders = (part for at, part in enumerate(above, 1) if "/".join(above[:at]) not in folders)
            if words.isdisjoint((name.partition(".")[0], *new_folders)):
                yield one.path


def _selects_new_test(command: str, changes: Iterable[Change], texts: Mapping[str, str]) -> bool:
    """Return whether a command runs only a test that the job's branch lacks, so that the control cannot pass."""
    if re.search(r"[;&|\n]", command):
        return False
    before = "\n".join(texts.get(one.before.id, "") for one in changes if one.before)
    after = "\n".join(texts.get(one.after.id, "") for one in changes if one.after)
    names = _SELECTED.findall(command)
    return bool(names) and names[-1] in after and names[-1] not in before


async def _find_scripts(
    objects: Objects, commands: list[str], folder: str, branch_files: Mapping[str, Entry]
) -> set[str]:
    """List the files of tools and the scripts for checks that commands reach, also through other scripts and through
    ``package.json``.
    """
    found: set[str] = set()
    seen: set[str] = set()
    callers = [(command, start) for command in commands for start in {"", folder}]
    more = (
        {posixpath.join(start, "package.json") for start in ("", folder)}
        if any(re.search(r"\b(p?npm|yarn|bun)\b", one) for one in commands)
        else set()
    )
    for _ in range(DEPTH_MAX):
        for text, start in callers:
            files = command_files([text], start)
            checks = {
                path
                for path in files.scripts | files.programs | {one for one in files.words if one.endswith(".mk")}
                if path in branch_files and _CHECK_SCRIPT.fullmatch(path.lower())
            }
            found |= files.obeyed(branch_files) | checks
            more |= files.implied | files.scripts
        fresh = sorted(path for path in more - seen if path in branch_files)
        seen.update(fresh)
        texts = await objects.texts(branch_files[path] for path in fresh)
        callers = [
            (_as_commands(path, texts.get(branch_files[path].id, "")), start)
            for path in fresh
            for start in {"", posixpath.dirname(path)}
        ]
    return found


def _as_commands(path: str, text: str) -> str:
    """Return the lines of a script, a Makefile or ``package.json`` that may be commands."""
    if path.endswith("package.json"):
        return "\n".join(re.findall(r'":[ \t]{0,8}"([^"\n]{1,1000})"', text))
    return (
        re.sub(r"(?m)^\t[@+-]{1,3}", "", text[: 64 << 10])
        .replace('"$(dirname "$0")"/', "./")
        .replace("$(dirname $0)/", "./")
        .replace('$(dirname "$0")/', "./")
    )
