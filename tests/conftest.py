"""Shared by all tests: their flags, and commands that behave as in a user's shell."""

from __future__ import annotations

import gc
import logging
import os
import random
import signal
import subprocess
import sys
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, is_hypothesis_test, settings

from tests.fakes.plain_machine import hide_settings
from tests.process import preloaded

AGENTS = {
    "older": ("@anthropic-ai/claude-code@2.1.332", "@openai/codex@0.171.0"),
    "newest": ("@anthropic-ai/claude-code@latest", "@openai/codex@latest"),
}
"""Versions for ``--agents``; ``.ci/run`` installs those of a normal run."""

EXAMPLES_MIN = 30
"""Without ``--soak`` a property test gets a third of its examples, but not fewer than this."""

ORDER = ("sim", "released", "lan", "browser", "process", "house", "fuzz", "unit/node", "unit/mesh", "unit/query", "unit/hive", "")
"""Directories in the order in which workers take their files: long files first, so that no worker is left alone with one at the end."""

# Hypothesis's own time limits fail correct tests on a busy machine.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")

hide_settings()

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # A shell starts background jobs so, and every command that a test starts would ignore Ctrl-C too.
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session", autouse=True)
def _own_home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep tests away from the developer's own sessions, plugins and settings; only pip keeps its settings and cache."""
    home = tmp_path_factory.mktemp("home")
    for kept in (".config/pip", ".cache/pip"):
        if (Path.home() / kept).exists():
            (home / kept).parent.mkdir()
            (home / kept).symlink_to(Path.home() / kept)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("HOME", str(home))
        yield


class _Bugs(logging.Handler):
    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.found: list[BaseException] = []

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info and record.exc_info[1]:
            self.found.append(record.exc_info[1])


@pytest.fixture(autouse=True)
def bugs() -> Iterator[list[BaseException]]:
    """Fail a test in whose process the supervisor contained an unforeseen error; a test that causes one clears this list.

    For nodes in other processes, ``open_network`` searches their logs.
    """
    log, handler = logging.getLogger("node.supervisor"), _Bugs()
    log.addHandler(handler)
    yield handler.found
    log.removeHandler(handler)
    if handler.found:
        raise BaseExceptionGroup("the node went on after unforeseen errors", handler.found)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--soak", action="store_true", help="also run the long simulations and soaks")
    parser.addoption("--agents", choices=tuple(AGENTS), help="install other versions of Claude Code and Codex with npm, and test with them")


def pytest_configure(config: pytest.Config) -> None:
    preloaded.is_on = sys.platform == "linux" and not config.getoption("--soak")
    if (which := config.getoption("--agents")) and not hasattr(config, "workerinput"):
        folder = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", f"hivemesh-agents-{which}")
        subprocess.run(["npm", "install", "--prefix", folder, "--no-audit", "--no-fund", "--loglevel", "error", *AGENTS[which]], check=True)
        os.environ["HIVEMESH_AGENTS"] = str(folder)


def pytest_collection() -> None:
    """Search for no garbage while modules are loaded, which all stay."""
    gc.disable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Let each worker load the files in another order: in a new checkout, one compiles a file and the others find its byte code."""
    report = yield
    if isinstance(collector, pytest.Directory) and hasattr(collector.config, "workerinput"):
        random.Random(collector.config.workerinput["workerid"]).shuffle(report.result)
    return report


def pytest_collection_finish() -> None:
    """Keep the collected tests out of later garbage collections, each of which would stall a running test."""
    gc.collect()
    gc.freeze()
    gc.enable()


def _place(item: pytest.Item) -> tuple[int, str]:
    file = item.nodeid.partition("::")[0]
    return next(rank for rank, folder in enumerate(ORDER) if not folder or file.startswith(f"tests/{folder}/")), file


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if hasattr(config, "workerinput"):
        items.sort(key=_place)
    if config.getoption("--soak"):
        return
    for item in items:
        if item.get_closest_marker("soak"):
            item.add_marker(pytest.mark.skip(reason="a long run; pass --soak"))
    for test in {item.function for item in items if isinstance(item, pytest.Function) and is_hypothesis_test(item.function)}:
        # Hypothesis has no public way to change a number that a test has set for itself.
        if (full := getattr(test, "_hypothesis_internal_use_settings", None)) and full.max_examples > EXAMPLES_MIN:
            test._hypothesis_internal_use_settings = settings(full, max_examples=max(EXAMPLES_MIN, full.max_examples // 3))
