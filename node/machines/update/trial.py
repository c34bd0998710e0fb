"""The trial of a staged version, and the way back from it.

The stopped node's process runs this, still with the old code. It starts the new version as its child, from the staging
folder, on the real home. Only a version that answers and links is installed. Either way the process then becomes the
node again. If it is killed, the launcher calls :func:`take_back` before it runs any command.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from mesh.base.db import sync
from mesh.base.errors import MeshError, Refused
from node.base.home.lock import lock_home
from node.base.home.paths import Home
from node.base.system.disk import make_folders, replace_file
from node.base.system.process_table import process_table
from node.base.system.processes import send_signal
from node.machines.update import swap
from node.machines.update.attempt import COPIES, TRIAL_LOG, read_attempt, update_path, write_attempt
from node.machines.update.databases import discard_copies, restore_migrated, save_databases
from node.machines.update.installation import Installation
from node.machines.update.restart import become_node, note_restart

TRIAL_S = 120.0
"""Seconds in which the new version must answer and link to another machine; then it is taken back."""
STEADY_S = 2.0
"""Seconds for which it must keep doing both."""
STOP_S = 15.0
"""Seconds in which it must stop; then it is killed."""
LOG_BYTES_MAX = 64 * 1024
"""Bytes kept of the end of its output."""
INTERRUPTED = "the trial was interrupted by a kill or a restart of the machine"


def write_plan(installation: Installation, home: Home, offer: str, build: str) -> None:
    """Announce the trial; from now on commands of this installation wait for its end. Raises ``OSError``."""
    plan = {"offer": offer, "build": build, "home": [home.config_dir, home.data_dir, home.log_dir]}
    make_folders(installation.work)
    replace_file(installation.plan_file, json.dumps(plan).encode(), durable=True)


def _home_of(installation: Installation) -> Home:
    return Home(*json.loads(installation.plan_file.read_bytes())["home"], one_folder=False)


def _say(text: str) -> None:
    with suppress(OSError):
        print(f"hivemesh: {text}", file=sys.stderr, flush=True)


def main(lock: int, words: Sequence[str]) -> NoReturn:
    """Try the staged version, install it or take it back, and become the node.

    Args:
        lock: Descriptor that holds the installation's lock.
        words: Arguments of the ``hivemesh up`` that runs this node.
    """
    os.set_inheritable(lock, False)
    stops: list[int] = []
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, lambda received, frame: stops.append(received))
    installation = Installation()
    home = _home_of(installation)
    attempt = read_attempt(home)
    _say(f"trying {attempt.after if attempt else 'another version'}; the node then continues in this process")
    try:
        with lock_home(home):
            save_databases(home)
        failure = _try(installation, home, words, stops)
        if not failure:
            replace_file(installation.work / "swap.py", Path(swap.__file__).read_bytes(), durable=True)
    except (MeshError, OSError) as error:
        failure = f"it could not be tried: {error}"
    note_restart(home)  # Commands stop waiting as soon as the plan is gone, which is seconds before the node answers.
    if failure:
        _say(f"it is taken back: {failure}")
        take_back(failure)
    else:
        with suppress(OSError):  # The launcher tries again, and says what fails.
            swap.swap(installation.root)
        discard_copies(home)
        _say("it works, and is installed")
    if stops:
        sys.exit(0)
    become_node(home, words)


def _try(installation: Installation, home: Home, words: Sequence[str], stops: list[int]) -> str:
    """Run the staged version for a while; returns why it is no good, or an empty text."""
    program = [sys.executable, "-E", "-P", str(installation.staged / "__main__.py")]
    before = [word for word in words[: words.index("up")] if word != "--json"]
    with update_path(home, TRIAL_LOG).open("w+b") as log:
        # Its stdin closes when this process is killed, and that stops it.
        node = subprocess.Popen(
            [*program, *before, *words[words.index("up") :]],
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
        try:
            failure, has_ended = _watch(node, [*program, *before, "--json", "status"], stops), node.poll() is not None
        finally:
            _stop(node)
        log.seek(max(0, log.seek(0, os.SEEK_END) - LOG_BYTES_MAX))
        output = log.read(LOG_BYTES_MAX)
        log.seek(0)
        log.truncate(log.write(output))
    return f"{failure}: {_last_word(output)}" if failure and has_ended and _last_word(output) else failure


def _watch(node: subprocess.Popen[bytes], status: Sequence[str], stops: list[int]) -> str:
    """Ask the new version's own command for its status, until it has been linked for a while."""
    end_s, linked_s, links = time.monotonic() + TRIAL_S, None, None
    while time.monotonic() < end_s:
        time.sleep(0.4)
        links = _count_links(status)
        if stops:
            return "the node was stopped during the trial"
        if (code := node.poll()) is not None:
            return f"it ended with exit code {code}" if code >= 0 else f"it was ended by signal {-code}"
        linked_s = (linked_s or time.monotonic()) if links else None
        if linked_s and time.monotonic() >= linked_s + STEADY_S:
            return ""
    return f"it did not {'answer' if links is None else 'link to another machine'} within {TRIAL_S:.0f} s"


def _count_links(status: Sequence[str]) -> int | None:
    try:
        return len(
            json.loads(
                subprocess.run(status, stdin=subprocess.DEVNULL, capture_output=True, timeout=STOP_S, check=True).stdout
            )["links"]
        )
    except (subprocess.SubprocessError, ValueError, KeyError, TypeError):
        return None


def _stop(node: subprocess.Popen[bytes]) -> None:
    node.terminate()
    try:
        node.communicate(timeout=STOP_S)
    except subprocess.TimeoutExpired:
        node.kill()
        node.wait()


def _last_word(output: bytes) -> str:
    """Find the line of an error message or a traceback that says what is wrong."""
    lines = [text for line in output.decode(errors="replace").splitlines() if (text := line.strip(" |+-"))]
    message = next((line for line in reversed(lines[-3:]) if line.startswith("hivemesh: ")), lines[-1] if lines else "")
    return message.removeprefix("hivemesh: ")


def take_back(reason: str = INTERRUPTED) -> None:
    """End a trial that has not passed: put the databases back, record why, and delete the staged version.

    The caller holds the installation's lock. If a database cannot be written, the process exits, and the next command
    tries again.
    """
    installation = Installation()
    home = _home_of(installation)
    try:
        (installation.work / "swap.py").unlink(missing_ok=True)
        _kill_leftovers(installation)
        restored = _restore(home)
        attempt = read_attempt(home)
        if attempt is not None and attempt.state == "started":
            reason = reason[:300] + f"; {', '.join(restored)} went back too" * bool(restored)
            with suppress(OSError):  # A full disk must not keep the old version from starting.
                write_attempt(home, attempt.ended("taken_back", reason, time.time_ns() // 1_000_000))
        installation.plan_file.unlink()
        sync(installation.work)
    except (MeshError, OSError) as error:
        sys.exit(
            f"hivemesh: an update cannot be taken back yet: {error}\n"
            "  fix that, and the next command tries again; or, to leave the databases as they are, "
            f"delete {installation.plan_file}"
        )
    discard_copies(home)
    shutil.rmtree(installation.work, ignore_errors=True)


def _restore(home: Home) -> list[str]:
    if not update_path(home, COPIES).exists():
        return []
    try:
        lock = lock_home(home)
    except Refused:
        return []  # A node of another installation has opened them as they are.
    with lock:
        return restore_migrated(home)


def _kill_leftovers(installation: Installation) -> None:
    """Kill a new version's node that outlived the process that tried it."""
    table, launcher, end_s = process_table(), str(installation.staged / "__main__.py"), time.monotonic() + STOP_S
    while (
        left := [pid for pid in table.pids() if table.command(pid)[0][1:4] == ["-E", "-P", launcher]]
    ) and time.monotonic() < end_s:
        for pid in left:
            send_signal(pid, signal.SIGKILL)
        time.sleep(0.1)
