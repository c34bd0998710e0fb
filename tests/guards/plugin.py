"""``pytest --remove-guards`` removes each guard in turn, and fails unless its test notices.

A guard is removed in a fork of pytest, so no file changes, and its test must call it in its own process.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import gc
import importlib
import os
import signal
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from types import CodeType, FunctionType

import pytest
from _pytest.runner import runtestprotocol

from tests.guards.mutation import Outdated, compile_without
from tests.guards.table import Guard, names_of, read_guards

HUNG_S = 30
PASSED, FAILED = 0, 1


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--remove-guards", nargs="?", const="*", metavar="LIST", help="try the lists of tests/guards")


def run_in_fork(items: Sequence[pytest.Item], change: tuple[FunctionType, CodeType] | None = None) -> int:
    """Run tests up to the first that fails. The result is ``PASSED``, ``FAILED``, or another number if they hang."""
    child = os.fork()
    if child == 0:
        outcome = FAILED + 1
        try:
            os.setsid()
            signal.alarm(HUNG_S)
            if change:
                function, code = change
                function.__code__ = code
            outcome = _run(items)
        finally:
            os._exit(outcome)
    os.waitid(os.P_PID, child, os.WEXITED | os.WNOWAIT)
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(child, signal.SIGKILL)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])


def _run(items: Sequence[pytest.Item]) -> int:
    for item, following in zip(items, [*items[1:], None], strict=True):
        if any(report.failed for report in runtestprotocol(item, log=False, nextitem=following)):
            return FAILED
    return PASSED


class Remover:
    """Tries guards against the collected tests."""

    def __init__(self, root: Path, guards: Sequence[Guard], items: Sequence[pytest.Item]) -> None:
        self._root = root
        self._passes: dict[str, bool] = {}
        self.tests = defaultdict(list)
        for item in items:
            for name in names_of(item.nodeid):
                self.tests[name].append(item)
        for guard in guards:
            importlib.import_module(guard.file.removesuffix(".py").removesuffix("/__init__").replace("/", "."))
        gc.unfreeze()
        # Found by their code, since a decorator may hide a function.
        functions = [found for found in gc.get_objects() if type(found) is FunctionType]
        self._functions = {self._key(function.__code__): function for function in functions}
        gc.freeze()

    @staticmethod
    def _key(code: CodeType) -> tuple[str, str, int]:
        return code.co_filename, code.co_qualname, code.co_firstlineno

    def find_fault(self, guard: Guard) -> str:
        """Say why a guard's test does not notice its removal; empty if it does."""
        path = self._root / guard.file
        try:
            code = compile_without(guard, path.read_text(), str(path))
        except Outdated as error:
            return str(error)
        function = self._functions[self._key(code)]
        items = self.tests.get(guard.test)
        if not items:
            return "there is no such test"
        outcome = run_in_fork(items, (function, code))
        if outcome == PASSED:
            return "the test passes without the guard"
        if outcome != FAILED:
            return "the test hangs or crashes without the guard"
        if guard.test not in self._passes:
            self._passes[guard.test] = run_in_fork(items) == PASSED
        if not self._passes[guard.test]:
            return "the test fails with the guard too"
        return ""


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop(session: pytest.Session) -> bool | None:
    config = session.config
    if not config.option.remove_guards or session.testsfailed:
        return None
    guards = read_guards(config.option.remove_guards)
    remover = Remover(config.rootpath, guards, session.items)
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    for guard in guards:
        if fault := remover.find_fault(guard):
            terminal.line(f"{guard.place}: {guard.code}\n    {guard.test}: {fault}")
            session.testsfailed += 1
    terminal.line(f"{len(guards) - session.testsfailed} of {len(guards)} removed guards were noticed")
    return True
