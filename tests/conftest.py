"""Shared by all tests: the three runs, their flags, and commands that behave as in a user's shell."""

from __future__ import annotations

import argparse
import faulthandler
import gc
import logging
import os
import random
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, is_hypothesis_test, settings
from hypothesis.internal.conjecture import providers

from tests import effort, once  # noqa: F401 (the workers inherit its folder)
from tests.process import preloaded
from tests.support.fakes.plain_machine import hide_settings
from tests.support.fakes.ports import free_port
from tests.support.guards.table import read_guards
from tests.support.queue.durations import read_slow_tests
from tests.support.queue.plugin import HAS_PROBLEM
from tests.support.queue.rooms import ROOMS, ROOT, mirrors_of, rooms_of
from tests.support.queue.runs import FOLDERS, RUNS, file_of, folder_of, list_files

pytest_plugins = [
    "tests.support.queue.plugin",
    "tests.support.queue.durations",
    "tests.support.queue.times",
    "tests.support.queue.conditions",
    "tests.support.guards.plugin",
]

OWN_BASETEMP = pytest.StashKey[bool]()

ALLOWED_SKIPS = (
    "rustup is not installed in a home",
    "no IPv6 loopback",
    "no multicast on loopback here",
    "a tunnel needs /dev/net/tun",
)
"""Reasons for which ``--full`` may skip a test in CI, since ``.ci/run`` cannot provide what they miss."""

AGENTS = {
    "older": {"": ("@anthropic-ai/claude-code@2.1.332", "@openai/codex@0.171.0")},
    "newest": {
        "": ("@anthropic-ai/claude-code@latest", "@openai/codex@latest"),
        "further": (
            "@google/gemini-cli@latest",
            "@opencode/cli@latest",
            "@github/copilot@latest",
            "@earendil-works/pi-coding-agent@latest",
        ),
        "opencode1": ("opencode-ai@1",),
    },
}
"""Versions for ``--agents``, by their folder below HIVEMESH_AGENTS; ``.ci/run`` installs those of a normal run."""

FILES_MIN = 1024

EXAMPLES_MIN = 30
"""Without ``--soak`` a property test gets a third of its examples, but not fewer than this."""

# Hypothesis's own time limits fail correct tests on a busy machine.
settings.register_profile("untimed", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("untimed")

# The agents under test draw no screen where they find this variable.
IS_CI = bool(os.environ.pop("CI", ""))
hide_settings()

if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # A shell starts background jobs so, and every command that a test starts would ignore Ctrl-C too.
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture(scope="session", autouse=True)
def _own_home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Keep tests away from the developer's own sessions, plugins and settings; only pip keeps its settings
    and cache.
    """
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
    """Fail a test in whose process the supervisor contained an unforeseen error; a test that causes one clears this
    list.

    For nodes in other processes, ``open_network`` searches their logs.
    """
    log, handler = logging.getLogger("node.base.supervisor"), _Bugs()
    log.addHandler(handler)
    yield handler.found
    log.removeHandler(handler)
    if handler.found:
        raise BaseExceptionGroup("the node went on after unforeseen errors", handler.found)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Check the fixture ``shared_fleet`` for leftovers as a part of the test, since no rerun excuses a teardown."""
    shared = getattr(item, "funcargs", {}).get("shared_fleet")
    if shared is None:
        return (yield)
    with shared.leaving_nothing():
        return (yield)


@pytest.fixture(scope="session", autouse=True)
def _own_ports() -> None:
    """Claim this process's block of ports at once. Inside a test's network namespace, no other would see the claim."""
    free_port()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--full", action="store_true", help="also run every other test that asserts behaviour")
    parser.addoption("--soak", action="store_true", help="as --full, with tests/soak and more examples and seeds")
    parser.addoption("--rest", action="store_true", help="with --full or --soak: leave out the quick run's tests")
    parser.addoption("--all-releases", action="store_true", help="not only the oldest and the newest released version")
    parser.addoption("--room", choices=sorted(ROOMS), help="only the tests of one folder of node/, or of a package")
    parser.addoption(
        "--agents", choices=tuple(AGENTS), help="install other versions of the agents with npm, and test with them"
    )


def _paths_for_guards(config: pytest.Config) -> list[str]:
    """List the files of the listed guards' tests, and where the tests of the usual guards are searched."""
    listed = {file_of(guard.test) for guard in read_guards(config.option.remove_guards) if guard.test}
    searched = [str(ROOT / folder) for folder in mirrors_of(config.option.remove_guards) if (ROOT / folder).exists()]
    if config.args_source is pytest.Config.ArgsSource.ARGS:
        searched = config.args
    return [*searched, *(str(ROOT / file) for file in sorted(listed))]


def _chosen_paths(options: argparse.Namespace) -> list[str]:
    """List the folders of the run that the flags choose, or a room's files in them."""
    folders = list(RUNS["quick"])
    if options.record_durations:
        folders = ["unit"]
    elif options.soak:
        folders = FOLDERS
    elif options.full:
        folders = [*RUNS["full"], *folders]
    paths = [f"tests/{folder}" for folder in folders]
    if options.room:
        paths = [file for file in list_files(folders) if options.room in rooms_of(file)]
    if not paths:
        raise pytest.UsageError("these flags choose no tests; see docs/internals/testing.md")
    return [str(ROOT / path) for path in paths]


def _shorten_temporary_folder(config: pytest.Config) -> None:
    """Keep the paths of sockets within the 104 bytes of macOS, whose usual temporary folder takes half of them."""
    if config.option.basetemp or not os.access("/tmp", os.W_OK):
        return
    config.option.basetemp = tempfile.mkdtemp(prefix="hm", dir="/tmp")
    config.stash[OWN_BASETEMP] = True


def _allow_open_files() -> None:
    """Raise the limit of 256 open files, which a terminal has on macOS, to the usual one of Linux."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < FILES_MIN and not 0 <= hard < FILES_MIN:
        resource.setrlimit(resource.RLIMIT_NOFILE, (FILES_MIN, hard))


@pytest.hookimpl(tryfirst=True)  # pytest's own hook reads the temporary folder.
def pytest_configure(config: pytest.Config) -> None:
    _shorten_temporary_folder(config)
    _allow_open_files()
    effort.is_soak = config.option.soak
    effort.has_all_releases = config.option.all_releases or config.option.soak
    if not config.option.soak:
        # Each worker would parse the whole source for constants to try as examples, which takes it over ten seconds.
        # Hypothesis has no setting for this.
        providers.is_local_module_file = lambda path: False
        # The same examples in each run, so that no guard is noticed only by luck.
        settings.register_profile("seeded", settings.get_profile("untimed"), derandomize=True)
        settings.load_profile("seeded")
    if config.option.remove_guards is not None:
        config.args = _paths_for_guards(config)
    elif config.args_source is pytest.Config.ArgsSource.TESTPATHS:
        config.args = _chosen_paths(config.option)
    preloaded.is_on = sys.platform == "linux"
    if (which := config.getoption("--agents")) and not hasattr(config, "workerinput"):
        os.environ["HIVEMESH_AGENTS"] = str(_install_agents(which))


def _install_agents(which: str) -> Path:
    """Install the versions of ``--agents``; returns their folder."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    folder = cache / f"hivemesh-agents-{which}"
    for prefix, packages in AGENTS[which].items():
        options = ("--prefix", folder / prefix, "--no-audit", "--no-fund", "--loglevel", "error")
        subprocess.run(["npm", "install", *options, *packages], check=True)
    new_node = Path(os.environ.get("HIVEMESH_AGENTS") or cache / "hivemesh-agents", "node")
    if new_node.exists() and not (folder / "node").exists():
        (folder / "node").unlink(missing_ok=True)
        (folder / "node").symlink_to(new_node)
    return folder


def pytest_collection() -> None:
    """Search for no garbage while modules are loaded, which all stay."""
    gc.disable()


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Let each worker load the files in another order: in a new checkout, one compiles a file and the others find its
    byte code.
    """
    report = yield
    if isinstance(collector, pytest.Directory) and hasattr(collector.config, "workerinput"):
        random.Random(collector.config.workerinput["workerid"]).shuffle(report.result)
    return report


def pytest_collection_finish() -> None:
    """Keep the collected tests out of later garbage collections, each of which would stall a running test."""
    gc.freeze()
    gc.set_threshold(10_000)
    gc.enable()


def _sort_as_named(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Undo a worker's shuffle: the files run in the order of the arguments, and by name within a folder."""
    ranks: dict[Path, int] = {}
    for rank, argument in enumerate(config.args):
        ranks.setdefault(Path(os.path.abspath(file_of(argument))), rank)
    places = {}
    for file in {item.path for item in items}:
        rank = min(ranks.get(path, len(config.args)) for path in (file, *file.parents))
        places[file] = (rank, str(file))
    items.sort(key=lambda item: places[item.path])


def _divide_by_duration(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leave the slow tests out of the quick run, unless it is a room's, and the quick run out of ``--rest``."""
    options = config.option
    is_named = config.args_source is not pytest.Config.ArgsSource.TESTPATHS
    takes_all = options.full or options.soak or options.record_durations or options.remove_guards is not None
    if not options.rest and (is_named or takes_all):
        return
    slow_tests = set() if options.room else read_slow_tests(ROOT)
    quick, rest = [], []
    for item in items:
        if folder_of(item.nodeid) in RUNS["quick"] and item.nodeid not in slow_tests:
            quick.append(item)
        else:
            rest.append(item)
    items[:] = rest if options.rest else quick
    config.hook.pytest_deselected(items=quick if options.rest else rest)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    _divide_by_duration(config, items)
    if hasattr(config, "workerinput"):
        _sort_as_named(config, items)
    if config.option.soak:
        return
    for test in {
        item.function for item in items if isinstance(item, pytest.Function) and is_hypothesis_test(item.function)
    }:
        # Hypothesis has no public way to change a number that a test has set for itself.
        if (full := getattr(test, "_hypothesis_internal_use_settings", None)) and full.max_examples > EXAMPLES_MIN:
            test._hypothesis_internal_use_settings = settings(
                full, max_examples=max(EXAMPLES_MIN, full.max_examples // 3)
            )


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Let long runs exceed ``faulthandler_timeout``: a stack dump of running threads can crash the process."""
    if item.config.option.soak:
        faulthandler.cancel_dump_traceback_later()


def _skips(config: pytest.Config) -> Counter[str]:
    reports = config.pluginmanager.get_plugin("terminalreporter").stats.get("skipped", ())
    return Counter(" ".join(report.longrepr[2].removeprefix("Skipped: ").split()) for report in reports)


def _forbidden_skips(config: pytest.Config) -> list[str]:
    """List the reasons that fail the run: in CI, a test that is skipped unnoticed is never run anywhere."""
    if not (IS_CI and config.option.full) or hasattr(config, "workerinput"):
        return []
    return [reason for reason in _skips(config) if not reason.startswith(ALLOWED_SKIPS)]


def pytest_sessionfinish(session: pytest.Session) -> None:
    if _forbidden_skips(session.config):
        session.config.stash[HAS_PROBLEM] = True
        if session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
    if OWN_BASETEMP in session.config.stash and not session.testsfailed:
        shutil.rmtree(session.config.option.basetemp, ignore_errors=True)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if skips := _skips(config):
        terminalreporter.line("skipped: " + ", ".join(f"{count} ({reason})" for reason, count in skips.most_common()))
    for reason in _forbidden_skips(config):
        terminalreporter.line(f"FAILED: a skip that ALLOWED_SKIPS in tests/conftest.py lacks: {reason}", red=True)
