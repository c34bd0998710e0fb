"""``pytest --remove-guards`` removes each guard in turn, and fails unless a test notices.

A guard is removed in a fork of pytest, so no file changes, and its test must call it in its own process.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import gc
import importlib
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from types import CodeType, FunctionType

import pytest

from tests.support.guards import table
from tests.support.guards.forks import FAILED, PASSED, run_in_fork
from tests.support.guards.mutation import Outdated, begin_of, compile_with, compile_without
from tests.support.guards.reach import WATCHES, Reach, find_reaches
from tests.support.guards.table import Guard, names_of, read_guards
from tests.support.guards.usual import UsualGuard, find_usual_guards
from tests.support.queue.rooms import mirrors_of

TRIES_MAX = 100
"""Tests that are tried for one of the usual guards. Hundreds reach some flags against links."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--remove-guards", nargs="?", const="", metavar="SOURCE", help="try the guards of a file or folder, or all"
    )


def read_sources(root: Path) -> dict[str, str]:
    paths = [path for package in table.PACKAGES for path in sorted(root.glob(f"{package}/**/*.py"))]
    return {path.relative_to(root).as_posix(): path.read_text() for path in paths}


def find_unlisted(sources: Mapping[str, str], listed: Sequence[Guard], chosen: str) -> list[UsualGuard]:
    """Find the usual guards, without those at whose place an entry begins."""
    taken = set()
    for guard in listed:
        with suppress(Outdated):
            taken.add((guard.file, begin_of(guard, sources[guard.file])))
    return [guard for guard in find_usual_guards(sources, chosen) if (guard.file, guard.begin) not in taken]


class Remover:
    """Tries guards against the collected tests."""

    def __init__(self, root: Path, sources: Mapping[str, str], files: set[str], items: Sequence[pytest.Item]) -> None:
        self._root = root
        self._sources = sources
        self._items = items
        self._passes: dict[str, bool] = {}
        self._tests = defaultdict(list)
        for item in items:
            for name in names_of(item.nodeid):
                self._tests[name].append(item)
        for file in sorted(files):
            importlib.import_module(file.removesuffix(".py").removesuffix("/__init__").replace("/", "."))
        gc.unfreeze()
        # Found by their code, since a decorator may hide a function.
        functions = [found for found in gc.get_objects() if type(found) is FunctionType]
        self._functions = {self._key(function.__code__): function for function in functions}
        gc.freeze()

    @staticmethod
    def _key(code: CodeType) -> tuple[str, str, int]:
        return code.co_filename, code.co_qualname, code.co_firstlineno

    def _try(self, test: str, code: CodeType) -> str:
        """Say why a test does not notice a function's other code; empty if it does."""
        items = self._tests.get(test)
        if not items:
            return "there is no such test"
        outcome = run_in_fork(items, (self._functions[self._key(code)], code))
        if outcome == PASSED:
            return "the test passes without the guard"
        if outcome != FAILED:
            return "the test hangs or crashes without the guard"
        if test not in self._passes:
            self._passes[test] = run_in_fork(items) == PASSED
        if not self._passes[test]:
            return "the test fails with the guard too"
        return ""

    def try_listed(self, guards: Sequence[Guard]) -> Iterator[str]:
        """Yield a report of each guard whose test does not notice its removal."""
        for guard in guards:
            try:
                code = compile_without(guard, self._sources[guard.file], str(self._root / guard.file))
                fault = self._try(guard.test, code)
            except Outdated as error:
                fault = str(error)
            if fault:
                yield f"{guard.place}: {guard.code}\n    {guard.test}: {fault}"

    def try_usual(self, guards: Sequence[UsualGuard]) -> Iterator[str]:
        """Yield a report of each guard whose removal no test notices."""
        if not guards:
            return
        reaches = find_reaches(self._items, len(guards), lambda: self._plant_watches(guards))
        for number, guard in enumerate(guards):
            code = self._compile({guard: guard.kind.removed})
            tests = _likeliest(guard, reaches.get(number, []))
            if all(self._try(test, code) for test in tests):
                line = guard.begin[0]
                text = self._sources[guard.file].split("\n")[line - 1].strip()
                yield f"{guard.file}:{line}: {text}\n    none of the {len(tests)} tests tried notices its removal"

    def _compile(self, replacements: Mapping[UsualGuard, str]) -> CodeType:
        file = next(iter(replacements)).file
        return compile_with(replacements, self._sources[file], str(self._root / file))

    def _plant_watches(self, guards: Sequence[UsualGuard]) -> None:
        by_function: dict[tuple[str, str], dict[UsualGuard, str]] = defaultdict(dict)
        for number, guard in enumerate(guards):
            watched = guard.kind.watched.replace("watch.", f"{WATCHES}[{number}].")
            by_function[guard.file, guard.function][guard] = watched
        for replacements in by_function.values():
            code = self._compile(replacements)
            self._functions[self._key(code)].__code__ = code


def _likeliest(guard: UsualGuard, reaches: list[Reach]) -> list[str]:
    """Prefer the tests of the guard's room, those that name links, those of its module, and the fastest."""
    folders = mirrors_of(guard.file)

    def rank(reach: Reach) -> tuple[bool, bool, bool, float]:
        file, _, name = reach.test.partition("::")
        return not file.startswith(folders), "link" not in name, Path(guard.file).stem not in file, reach.time_s

    return [reach.test for reach in sorted(reaches, key=rank)[:TRIES_MAX]]


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    config = session.config
    chosen = config.option.remove_guards
    if chosen is None or session.testsfailed:
        return None
    sources = read_sources(config.rootpath)
    entries = read_guards(chosen)
    usual = find_unlisted(sources, entries, chosen)
    listed = [guard for guard in entries if guard.test]
    if not usual and not listed:
        raise pytest.UsageError(f"there is no guard in {chosen}")
    remover = Remover(config.rootpath, sources, {guard.file for guard in (*listed, *usual)}, session.items)
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    for reports in (remover.try_listed(listed), remover.try_usual(usual)):
        for report in reports:
            terminal.line(report)
            session.testsfailed += 1
    count = len(listed) + len(usual)
    terminal.line(f"{count - session.testsfailed} of {count} removed guards were noticed")
    return True
