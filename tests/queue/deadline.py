"""With ``--deadline``, a machine that is too slow for all tests leaves out some old ones, and names them.

PYTEST_DONT_REWRITE, since ``tests/conftest.py`` imports it before it is registered.
"""

from __future__ import annotations

import random
import subprocess
import time

import pytest

from tests.queue.plugin import PROMISES
from tests.queue.runs import file_of

NO_TIME = "no time left"
RECENT_S = 86_400
"""Time before the last commit in which a change makes a test file new."""
_REQUIRED = pytest.StashKey[set[str]]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--deadline", type=int, metavar="UNIX_TIME", help="after it, run only promises and new files")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Put the required files first. The commit decides the order of the others, so that none is always last."""
    if config.option.deadline is None:
        return
    commit, made_s = _log(config, "-1", "--format=%H %ct")
    changed = _log(config, f"--since=@{int(made_s) - RECENT_S}", "--format=", "--name-only")
    required = config.stash[_REQUIRED] = {*PROMISES, *changed}
    files = list(dict.fromkeys(file_of(item.nodeid) for item in items))
    others = [file for file in files if file not in required]
    random.Random(commit).shuffle(others)
    places = {file: place for place, file in enumerate(others, 1)}
    items.sort(key=lambda item: places.get(file_of(item.nodeid), 0))


def _log(config: pytest.Config, *options: str) -> list[str]:
    return subprocess.check_output(["git", "log", *options], cwd=config.rootpath, text=True).split()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    deadline = item.config.option.deadline
    if deadline is None or time.time() < deadline:
        return
    if file_of(item.nodeid) not in item.config.stash[_REQUIRED]:
        pytest.skip(NO_TIME)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    late = [report for report in terminalreporter.stats.get("skipped", ()) if report.longrepr[2].endswith(NO_TIME)]
    for file in sorted({file_of(report.nodeid) for report in late}):
        terminalreporter.line(f"NOT FINISHED {file}", yellow=True)
