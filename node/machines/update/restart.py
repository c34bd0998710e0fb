"""Restarts a node in its own process, so that a service manager or a terminal keeps it, and it keeps the options of
``up``.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NoReturn

from mesh.base.errors import OurFault
from node.base.config.file import Value
from node.base.home.lock import write_note
from node.base.home.paths import Home, read_note
from node.base.operations.caller import AGENT_MARKS, TASK_MARK
from node.base.system.process_table import process_table
from node.base.system.program import PACKAGES

_OPTIONS = {
    "name": "--name",
    "listen": "--listen",
    "advertise": "--advertise",
    "runs": "--runs",
    "api.listen": "--api",
    "log.level": "--log-level",
}
_TRIAL = (
    "import sys; sys.path.insert(0, sys.argv[1]); sys.path.append(sys.argv[2]); "
    "from node.machines.update.trial import main; main(int(sys.argv[3]), sys.argv[4:])"
)


def _note(home: Home, name: str) -> str:
    return os.path.join(home.data_dir, "run", name)


def _take_note(home: Home, name: str) -> list[int] | None:
    """Read and delete a list of numbers that this process wrote."""
    text = read_note(_note(home, name))
    with suppress(OSError, ValueError, TypeError):
        os.unlink(_note(home, name))
        pid, *numbers = map(int, json.loads(text))
        return numbers if pid == os.getpid() else None
    return None


def ask_restart(home: Home, lock: int | None = None) -> None:
    """Have the node start again once it has stopped; with the installation's lock, the staged version gets its trial
    first.
    """
    if token := read_note(str(home.api_token_file)):  # The user may have chosen it, for this run only.
        write_note(_note(home, "restart.token"), token)
    write_note(_note(home, "restart"), json.dumps([os.getpid(), *([] if lock is None else [lock])]))


def forget_restart(home: Home) -> None:
    """Drop a request of a node that was killed; after a reboot this process may have its id."""
    _take_note(home, "restart")
    _take_note(home, "restart.token")


def restart_if_asked(home: Home, overrides: Mapping[str, Value], *, as_json: bool) -> None:
    """Replace this process, whose node has stopped, if :func:`ask_restart` was called."""
    if (asked := _take_note(home, "restart")) is None:
        return
    words = [*(["--home", home.data_dir] * home.one_folder), *(["--json"] * as_json), "up", *up_options(overrides)]
    # The options have passed the caller check; their agent is no parent of a daemon any more.
    for mark in (*AGENT_MARKS, TASK_MARK):
        os.environ.pop(mark, None)
    if not asked:
        become_node(home, words)
    os.set_inheritable(asked[0], True)
    os.execv(
        sys.executable,
        [sys.executable, "-E", "-P", "-c", _TRIAL, str(PACKAGES), str(PACKAGES.parents[1]), str(asked[0]), *words],
    )


def up_options(overrides: Mapping[str, Value]) -> list[str]:
    """Turn the settings of one run back into options of ``up``."""
    words = ["--no-discovery"] * (overrides.get("discovery") is False) + ["--no-git"] * (
        overrides.get("git.enabled") is False
    )
    for key, option in _OPTIONS.items():
        value = overrides.get(key, [])
        words += [f"{option}={one}" for one in (value if isinstance(value, list) else [value])]
    for key, value in overrides.items():
        if (key not in _OPTIONS or value == []) and (key, value) not in (("discovery", False), ("git.enabled", False)):
            words.append(f"--set={key}={','.join(value) if isinstance(value, list) else value}")
    return words


def note_restart(home: Home) -> None:
    """Record that this process is about to be the node again, with its children; the node deletes the note."""
    with suppress(OSError, OurFault):
        write_note(_note(home, "inherited"), json.dumps([os.getpid(), *process_table().children(os.getpid())[:50]]))


def note_trial(home: Home, started_ms: int) -> None:
    """Record when this node on trial started, for its parent, which will be the node again."""
    with suppress(OSError, OurFault):
        write_note(_note(home, "trial"), json.dumps([os.getppid(), started_ms]))


def take_trial_start_ms(home: Home) -> int | None:
    """Return the start of the trial that this process has just run, if it has."""
    numbers = _take_note(home, "trial")
    return numbers[0] if numbers else None


def restarting_process(home: Home) -> int | None:
    """Return the process that is about to be the node again, if there is one."""
    with suppress(ValueError, TypeError):
        pid, *_ = map(int, json.loads(read_note(_note(home, "inherited"))))
        # A start that failed leaves its note, and another program may get its process id.
        return pid if process_table().command(pid)[0][1:3] == ["-E", "-P"] else None
    return None


def become_node(home: Home, words: Sequence[str]) -> NoReturn:
    """Run the installed version in this process."""
    with suppress(OSError):
        os.replace(_note(home, "restart.token"), home.chosen_token_file)
    note_restart(home)
    os.execv(sys.executable, [sys.executable, "-E", "-P", str(PACKAGES.parent / "__main__.py"), *words])


def take_inherited(home: Home) -> list[int]:
    """List the children from before a restart, which are executors; nobody else waits for them."""
    return _take_note(home, "inherited") or []


def reap(children: Sequence[int]) -> list[int]:
    """Collect the children that have ended; returns the others."""
    running = []
    for pid in children:
        with suppress(ChildProcessError):
            if os.waitpid(pid, os.WNOHANG)[0] == 0:
                running.append(pid)
    return running
