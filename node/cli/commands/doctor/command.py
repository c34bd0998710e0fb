"""``doctor``: checks everything the node needs and shows how to fix it, even while the node is down.

People run it when something is broken, so each check runs in a thread of its own: one that fails or hangs becomes a
row, and the others go on.
"""

from __future__ import annotations

import argparse
import threading
from collections.abc import Callable
from functools import partial
from typing import Any

import outcome

from mesh.base.errors import MeshError
from node.base.config.settings import Settings
from node.base.operations.checks import Check
from node.cli.commands.doctor import machine_checks as machine
from node.cli.commands.doctor.agent_checks import check_agents, check_folders, check_window
from node.cli.commands.doctor.node_checks import START, check_databases, check_node, check_ports, check_settings
from node.cli.commands.doctor.troubles import TROUBLES
from node.cli.commands.self.service import check_service
from node.cli.console import Console, counted, shown
from node.cli.shared.agents.hook_checks import check_hooks
from node.cli.table import print_table

FILES_S = 15.0
"""Longest wait for a check that reads a few files; then it fails, and the others go on."""
PROGRAMS_S = 90.0
"""Longest wait for a check that starts programs, asks the node or reads whole databases, unless an earlier one has
hung.
"""

_SHOWN = {"root": "root key", "kept": "cache"}
"""Plainer words for names of checks, whose JSON values stay."""
_ALWAYS = ("node", "plugin", "hooks", "model", "service")
"""Checks that have a row also if they pass; without ``-v`` the others are only named."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``doctor``."""
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument("--agents", action="store_true", help="list what HiveMesh can do with each agent")
    modes.add_argument(
        "--drill", action="store_true", help="try roles, mail and claims in ten scenarios, in a temporary home"
    )
    modes.add_argument("--accept-restore", action="store_true", help="use databases that were restored from a backup")
    modes.add_argument("--accept-loss", action="store_true", help="continue without what damaged files had")
    parser.set_defaults(act=_doctor)


def _doctor(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.accept_restore:
        return _accept(console)
    if arguments.accept_loss:
        return _accept_loss(console)
    if arguments.agents:
        from node.cli.commands.doctor.agent_abilities import show_agents

        return show_agents(console)
    if arguments.drill:
        from node.cli.commands.doctor.drill import run_drill

        return run_drill(console)
    checks = [
        check._replace(found=console.advice(check.found), mend=console.advice(check.mend))
        for check in _check_all(console)
    ]
    console.show([check._asdict() for check in checks], lambda *_: _print(console, checks))
    return 1 if any(check.state == "fail" for check in checks) else 0


def _accept(console: Console) -> int:
    found: Any = console.call("doctor.accept_restore")
    return console.show_line(
        found,
        "the restored databases are accepted; grants are served again"
        if found["accepted"]
        else "no database was restored from a backup; there is nothing to accept",
    )


def _accept_loss(console: Console) -> int:
    from node.base.home.files import FILES
    from node.base.operations.caller import refuse_agents_here
    from node.machines.doctor.accept_loss import accept_loss

    refuse_agents_here("doctor --accept-loss", console.home, creates=False)
    accepted, moved = accept_loss(
        console.home,
        lambda name: console.ask(f"Without {name} this machine leaves its mesh, and has to join again. Continue?"),
    )
    if console.as_json:
        console.json({"accepted": accepted, "moved": [str(folder) for folder in moved.values()]})
        return 0
    for name, folder in moved.items():
        console.text(f"{name} is now in {shown(folder)}. Lost: {FILES[name].lost}")
    if moved:
        console.flush()
        console.note(f"start the node: {START}")
    else:
        console.text(
            f"accepted the loss of {', '.join(accepted)}"
            if accepted
            else "no loss is known; there is nothing to accept"
        )
    return 0


def guarded(name: str, work: Callable[[], Check | list[Check]], time_s: float) -> list[Check]:
    """Run a check; if it raises an error or does not end in time, that is its result."""
    ended: list[outcome.Maybe[Check | list[Check]]] = []
    thread = threading.Thread(target=lambda: ended.append(outcome.capture(work)), daemon=True)
    thread.start()
    thread.join(time_s)
    if not ended:
        return [
            Check(
                name,
                "fail",
                f"this check did not end within {time_s:.0f} s",
                "look for a disk or a program that hangs",
                "stuck",
            )
        ]
    if isinstance(ended[0], outcome.Value):
        return ended[0].value if isinstance(ended[0].value, list) else [ended[0].value]
    error = ended[0].error
    if isinstance(error, MeshError):
        return [Check(name, "fail", error.message, error.hint)]
    if isinstance(error, OSError):
        return [
            Check(
                name,
                "fail",
                f"{error.filename or 'this check failed'}: {error.strerror or error}",
                "check the permissions and the disk",
            )
        ]
    return [
        Check(
            name,
            "fail",
            f"this check failed: {type(error).__name__}: {error}",
            "please report this, with the file of: hivemesh self debug",
        )
    ]


def _check_all(console: Console) -> list[Check]:
    home, environ = console.home, console.environ
    checks = [machine.check_python()]
    loaded: list[Settings] = []

    def run(name: str, work: Callable[[], Check | list[Check]], time_s: float = FILES_S) -> list[Check]:
        # The cause of one hanging check is likely to stop others too.
        return guarded(name, work, FILES_S if any(check.trouble == "stuck" for check in checks) else time_s)

    checks += run("git", machine.check_git) + run("tmux", partial(machine.check_tmux, environ))
    checks += run("home", partial(machine.check_home, home))
    if checks[-1].trouble == "stuck":
        return checks
    for name, of_home in (("disk", machine.check_disk), ("clock", machine.check_clock), ("root", machine.check_root)):
        checks += run(name, partial(of_home, home))
    checks += run("inotify", machine.check_watches) + run("window", partial(check_window, environ))
    checks += run("config", partial(check_settings, home, environ, loaded.append))
    checks += run("databases", partial(check_databases, home), PROGRAMS_S)
    for settings in loaded[:1]:
        checks += run("port", partial(check_ports, home, settings))
        checks += run("sessions", partial(check_folders, settings, environ))
        checks += run("kept", partial(machine.check_kept, home, settings), PROGRAMS_S)
        checks += run("agent", partial(check_agents, settings, environ), PROGRAMS_S)
        checks += run("plugin", partial(check_hooks, console, settings), PROGRAMS_S)
        checks += run("model", partial(_check_model, console, settings), PROGRAMS_S) if settings.brain_url else []
    checks = _merged(checks, run("node", partial(check_node, home, environ, next(iter(loaded), None)), PROGRAMS_S))
    return checks + run("service", partial(check_service, console), PROGRAMS_S)


def _check_model(console: Console, settings: Settings) -> Check:
    from node.cli.commands.doctor.model import check_model

    return Check("model", *check_model(console.home.gate_dir, settings))


def _merged(local: list[Check], of_node: list[Check]) -> list[Check]:
    """Join the command's checks and the node's, so that nothing is said twice."""
    # The node knows the other machines, so its results for clock and root key replace the local ones.
    replaced = {check.check for check in of_node} & {"clock", "root"}
    local = [check for check in local if check.check not in replaced]
    said = [check.found for check in local if check.state != "ok"]
    of_node = [
        check
        for check in of_node
        if check.check not in ("warning", "start") or not any(check.found in text for text in said)
    ]
    if any(check.state == "fail" for check in (*local, *of_node)):
        of_node = [
            check._replace(mend=f"fix what fails here, then: {START}") if check.trouble == "start" else check
            for check in of_node
        ]
    return local + of_node


def _print(console: Console, checks: list[Check]) -> None:
    """Print the checks, the troubles last, where the eye is when the command ends."""
    troubled = {check.check for check in checks if check.state != "ok"}
    passed = [
        check
        for check in checks
        if check.state == "ok" and not (console.verbose or check.mend or check.check in _ALWAYS)
    ]
    listed = sorted(
        (check for check in checks if check not in passed), key=lambda check: {"ok": 0, "warn": 1}.get(check.state, 2)
    )
    rows = [
        (
            check.trouble or check.check if check.check == "warning" else _SHOWN.get(check.check, check.check),
            check.state,
            check.found,
        )
        for check in listed
    ]
    below, explained = [], set()
    for check in listed:
        cause = TROUBLES.get(check.trouble or "") if check.trouble not in explained else None
        explained.add(check.trouble)
        below.append([f"why: {cause}"] if cause else [])
        below[-1] += [f"{'later' if check.state == 'ok' else 'to fix'}: {check.mend}"] if check.mend else []
    if names := list(
        dict.fromkeys(_SHOWN.get(check.check, check.check) for check in passed if check.check not in troubled)
    ):
        rows.insert(0, (counted(len(names), "check"), "ok", f"{shown(', '.join(names))}; -v shows them"))
        below.insert(0, [])
    print_table(console, ("CHECK", "STATE", "FOUND"), rows, below=below)
    if not troubled:
        console.note("nothing is wrong")
