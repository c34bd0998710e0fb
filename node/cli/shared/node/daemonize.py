"""Starts the node in the foreground or as a daemon: takes the lock of its home, opens the log and runs the
event loop.
"""

from __future__ import annotations

import faulthandler
import gc
import json
import logging
import os
import resource
import select
import signal
import sys
import time
import traceback
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

from mesh.base.errors import Damaged, MeshError, NotRunning, OurFault, mesh_error_in, outside
from node.base.config.file import Value
from node.base.config.settings import Settings, load_settings, set_setting
from node.base.home.last_run import CRASHED, FAILED, HINT, STACKS_FILE, STARTING, STOPPED
from node.base.home.lock import lock_holder, lock_home, make_home
from node.base.home.log import open_log
from node.base.home.paths import Home
from node.base.operations.caller import CallerGuard, ProcessKey, agents_behind_me, open_guard, refuse_agents_here
from node.base.storage.restore_swap import finish_restore
from node.base.system.free_space import use_reserve
from node.base.system.processes import DARWIN
from node.base.system.program import PACKAGES
from node.cli.client import answered, call
from node.cli.console import Console
from node.hooks.gate.compiled import read_compiled

SLOW_S = 20.0
"""Time after which a start says that it is still waiting."""
READY_S = 300.0
"""Longest wait for a start in the background; then the command fails, while the node may still start."""
REPORT_BYTES_MAX = 64 * 1024
"""Bytes of the line with which the node reports its start to the command; a longer one is cut."""
STACKS_BYTES_MAX = 256 * 1024
"""Size from which a start empties the file of stacks."""
DOWN_S = 15.0
"""Longest wait for the end of a stopped node; then the command fails."""
FILES_MIN = 4_096
"""A lower soft limit of open files, such as the 256 of macOS, is raised to this for the node and its tasks, as far as
the hard limit allows.
"""
_DAEMON_CODE = (
    "import sys; sys.path[:] = [sys.argv[2], *sys.path, sys.argv[3]]; "
    "from node.cli.shared.node.daemonize import run_daemon; "
    "run_daemon(sys.argv[4])"
)
DAEMON = (sys.executable, "-E", "-P", "-c", _DAEMON_CODE, "hivemesh up", str(PACKAGES), str(PACKAGES.parent.parent))
"""Command line of the daemon, with a name for ``ps`` and the module path of the launcher (``node.__main__``)."""

Ready = Callable[[dict[str, object]], None]


def run_in_foreground(console: Console, overrides: Mapping[str, Value], on_ready: Ready) -> None:
    """Run the node in this process until it is stopped.

    Args:
        console: Has the home and the environment.
        overrides: Settings for this run only.
        on_ready: Called once when the node is ready, with its name, addresses and warnings.

    Raises:
        Usage: A setting is invalid.
        Refused: Another node runs on this home, or a port is taken.
        OurFault: The home, the log or a socket cannot be used.
    """
    check_overrides(console, overrides)
    _be_node(console, console.home, overrides, agents_behind_me(), on_ready, detached=False)


def run_in_background(console: Console, overrides: Mapping[str, Value]) -> dict[str, Any]:
    """Start the node as a daemon, and wait until it is ready.

    Args:
        console: Has the home and the environment.
        overrides: Settings for this run only.

    Returns:
        The fields ``name``, ``fingerprint``, ``listen``, ``advertise``, ``api`` and ``warnings``.

    Raises:
        NodeError: The node could not start.
        Usage: A setting is invalid.
        OurFault: The node ended without a report, or is not ready after READY_S.
    """
    check_overrides(console, overrides)
    behind = agents_behind_me()
    reading, writing = os.pipe()
    console.flush()
    child = os.fork()
    if child == 0:
        _detach(console.home, overrides, behind, writing)
    os.close(writing)
    os.waitpid(child, 0)
    return _read_report(console, reading)


def stop_node(home: Home, on_reply: Callable[[Any], None] = lambda reply: None) -> int | None:
    """Stop the running node, and wait until it has ended.

    Args:
        home: The node's folders.
        on_reply: Called with the reply of ``down``.

    Returns:
        The node's process id, or None if it is unknown.

    Raises:
        NotRunning: No node runs.
        OurFault: The node does not answer, or does not end within DOWN_S.
    """
    pid = lock_holder(home)
    try:
        on_reply(call(home, "down", timeout_s=DOWN_S))
    except NotRunning:
        if pid is None:
            raise
        raise OurFault(
            f"the node (pid {pid}) does not answer; it may be starting or stopping", hint="try again in some seconds"
        ) from None
    deadline_s = time.monotonic() + DOWN_S
    while lock_holder(home) is not None:
        if time.monotonic() > deadline_s:
            raise OurFault(f"the node (pid {pid}) did not stop within {DOWN_S:.0f} s", hint=f"kill it: kill -9 {pid}")
        time.sleep(0.05)
    return pid


def check_overrides(console: Console, overrides: Mapping[str, Value]) -> None:
    """Check the settings of a start before anything is created or started.

    Raises:
        Usage: A setting is invalid.
        Refused: An agent or a task may not change one of the settings.
    """
    load_settings(console.home, console.environ, overrides)
    if "runs" in overrides:
        refuse_agents_here("up --runs", console.home, creates=False)
    home = console.home
    last_used = set((read_compiled(home.gate_dir) or {}).get("protected", ()))
    if os.path.realpath(home.data_dir) in last_used and not last_used.issuperset(
        map(os.path.realpath, (home.config_dir, home.log_dir))
    ):
        refuse_agents_here("up with other folders than at the last start", home, creates=False)


def _read_report(console: Console, reading: int) -> dict[str, Any]:
    deadline_s = time.monotonic() + READY_S
    log = f"its log is {console.home.log_file}"
    report = b""
    with open(reading, "rb", buffering=0) as pipe:
        if not select.select([pipe], [], [], SLOW_S)[0]:
            console.note(f"the node is still starting; waiting for up to {READY_S / 60:.0f} minutes")
        while not report.endswith(b"\n") and len(report) < REPORT_BYTES_MAX:
            if not select.select([pipe], [], [], max(0.0, deadline_s - time.monotonic()))[0]:
                raise OurFault(f"the node is not ready after {READY_S:.0f} s; it may still be starting", hint=log)
            piece = pipe.read(REPORT_BYTES_MAX)
            if not piece:
                raise OurFault("the node stopped before it was ready", hint=log)
            report += piece
    found = json.loads(report)
    if "error" in found:
        raise answered(found["error"])
    ready: dict[str, Any] = found["ready"]
    return ready


def _detach(home: Home, overrides: Mapping[str, Value], behind: frozenset[ProcessKey], writing: int) -> NoReturn:
    """Leave the caller's session and execute the daemon; this forked process never returns to the command's code.

    The daemon is a new interpreter, because macOS's resolver may crash in a process that was only forked.
    """
    try:
        os.setsid()
        if os.fork():
            os._exit(0)
        os.chdir("/")
        _leave_files(writing)
        os.set_inheritable(writing, True)
        order = {
            "home": [home.config_dir, home.data_dir, home.log_dir],
            "one_folder": home.one_folder,
            "overrides": dict(overrides),
            "behind": list(behind),
            "report": writing,
        }
        os.execv(DAEMON[0], [*DAEMON, json.dumps(order)])
    finally:
        os._exit(1)


def run_daemon(text: str) -> NoReturn:
    """Run the node in the process that :func:`_detach` has executed, and report its start to the command."""
    code = 1
    try:
        order = json.loads(text)
        home, writing = Home(*order["home"], one_folder=order["one_folder"]), order["report"]
        os.set_inheritable(writing, False)

        def report(found: Mapping[str, object]) -> None:
            nonlocal writing
            if writing >= 0:
                with suppress(BrokenPipeError):  # The command was killed; the node was asked for all the same.
                    os.write(writing, json.dumps(found).encode()[: REPORT_BYTES_MAX - 1] + b"\n")
                os.close(writing)
                writing = -1

        try:
            behind = frozenset(ProcessKey(*key) for key in order["behind"])
            _be_node(
                Console(None, os.environ),
                home,
                order["overrides"],
                behind,
                lambda facts: report({"ready": facts}),
                detached=True,
            )
            code = 0
        except MeshError as error:
            from node.base.operations.call import error_line

            code = outside(error).exit_code
            report(error_line(error))
    finally:
        if sys.exc_info()[0] is not None:
            traceback.print_exc()
        os._exit(code)


def _leave_files(writing: int) -> None:
    """Close the caller's terminal, pipes and other open files, except the pipe for the report."""
    null = os.open(os.devnull, os.O_RDWR)
    for standard in (0, 1, 2):
        os.dup2(null, standard)
    os.closerange(3, writing)
    os.closerange(writing + 1, 1024)


def _be_node(
    console: Console,
    home: Home,
    overrides: Mapping[str, Value],
    behind: frozenset[ProcessKey],
    on_ready: Ready,
    *,
    detached: bool,
) -> None:
    """Lock the home, load the settings and run the node."""
    os.umask(0o077)
    _raise_files_limit()
    # Left from a restore in this shell; every terminal and agent would inherit it.
    os.environ.pop("HIVEMESH_PASSPHRASE", None)
    use_reserve(Path(home.data_dir))
    warnings = make_home(home)
    with lock_home(home):
        finish_restore(home)
        if DARWIN:
            from node.migrations.relocate import relocate

            home, obstacles = relocate(home, console.environ.get("HOME") or os.path.expanduser("~"))
            warnings += obstacles
        if detached:
            _keep_stderr(home)
        fresh = not home.identity_dir.exists()
        if fresh and "name" in overrides:
            overrides = _keep_name(home, overrides)
        settings = load_settings(home, console.environ, overrides)
        guard = open_guard(home, behind, fresh=fresh)
        with open_log(home.log_file, settings.log_level, settings.log_bytes_max):
            log = logging.getLogger(__name__)
            log.setLevel(logging.INFO)  # At every level the log tells how each run ended.
            _keep_stacks(home)
            warnings.extend(settings.warnings)
            for warning in warnings:
                log.warning("%s", warning)
            log.info("%s%d", STARTING, os.getpid())
            _run_loop(home, settings, overrides, guard, lambda facts: on_ready(_with_warnings(facts, warnings)))
            log.info(STOPPED)
    if os.path.exists(f"{home.data_dir}/run/restart"):
        from node.machines.update.restart import restart_if_asked

        console.flush()
        restart_if_asked(home, overrides, as_json=console.as_json)


def _raise_files_limit() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < FILES_MIN:
        with suppress(ValueError, OSError):  # The kernel may allow less than the hard limit.
            resource.setrlimit(resource.RLIMIT_NOFILE, (hard if 0 <= hard < FILES_MIN else FILES_MIN, hard))


def _keep_name(home: Home, overrides: Mapping[str, Value]) -> dict[str, Value]:
    """Write the name given at the first start to the settings, so that later starts use it too."""
    set_setting(home, "name", str(overrides["name"]))
    return {key: value for key, value in overrides.items() if key != "name"}


def _keep_stderr(home: Home) -> None:
    """Write stderr to a file, for errors of the interpreter itself; each start overwrites it."""
    path = home.log_file.with_name("stderr.log")
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600)
    os.dup2(handle, 2)
    os.close(handle)


def _keep_stacks(home: Home) -> None:
    """Let the interpreter write the stacks of all threads to a file if it crashes, and before SIGUSR1 ends a node that
    hangs.
    """
    with suppress(OSError):  # A node starts with a full disk too.
        handle = os.open(
            home.log_file.with_name(STACKS_FILE),
            os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW | os.O_NONBLOCK,
            0o600,
        )
        if os.fstat(handle).st_size > STACKS_BYTES_MAX:
            os.ftruncate(handle, 0)
        faulthandler.enable(handle)
        faulthandler.register(signal.SIGUSR1, handle, chain=True)
        os.write(handle, f"{STARTING}{os.getpid()}\n".encode())


def _with_warnings(facts: dict[str, object], warnings: list[str]) -> dict[str, object]:
    more = facts.get("warnings")
    return facts | {"warnings": [*warnings, *(more if isinstance(more, list) else [])]}


def _run_loop(
    home: Home, settings: Settings, overrides: Mapping[str, Value], guard: CallerGuard, on_ready: Ready
) -> None:
    """Run the event loop; from a group of exceptions, the one with a message for the user is raised."""
    # Modules stay as long as the process: searching them for garbage would only slow the start, the end and every full
    # collection.
    gc.disable()
    import trio

    from node.app import run_node
    from node.base.system.heap import use_one_heap

    use_one_heap()
    gc.freeze()
    # Closed links and finished requests leave cycles among old objects. By default those pile up for a quarter of an
    # hour or more; now a full collection is due as soon as the old objects have grown by a quarter, which still keeps
    # its cost
    # linear.
    # The first threshold exceeds the objects of a large job, whose copy at each event would else start collections.
    gc.set_threshold(5_000, gc.get_threshold()[1], 0)
    gc.enable()
    log = logging.getLogger(__name__)
    try:
        trio.run(partial(run_node, home, settings, overrides, guard=guard, on_ready=on_ready))
    except (MeshError, BaseExceptionGroup) as error:
        from node.base.home.preflight import explain_crash

        known = mesh_error_in(error)
        if known is None or isinstance(known, Damaged):
            known = explain_crash(error, known, home)
        if known is None:
            first: BaseException = error
            # A traceback shows ten levels of groups, and the node has more.
            while isinstance(first, BaseExceptionGroup):
                first = first.exceptions[0]
            log.error(CRASHED, exc_info=first)
            raise first from first.__cause__
        if known.hint:
            log.info("%s%s", HINT, known.hint)
        log.error("%s%s", FAILED, known.message)
        raise known from None
