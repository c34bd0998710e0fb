"""``job profile``: shows, detects and changes the commands by which jobs check this repository."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import Any

from mesh.base.errors import Refused
from node.cli.console import Console, shown
from node.cli.folder import current_folder
from node.cli.table import time_ago
from node.jobs.plan.profile_keys import value_text

TAIL_LINES = 12
"""Lines of a failed command's output that are printed, the last; ``--json`` has more."""
_Found = Mapping[str, Any]
_NEXT = {
    "none": 'to set it up: hivemesh job profile detect, or hivemesh job profile edit check "COMMAND"',
    "proposed": "to use it: hivemesh job profile use",
    "stale": "to review it: hivemesh job profile detect; to keep it: hivemesh job profile use",
}
_AFTER_SETUP = (
    'to try again: hivemesh job profile detect; to use another setup: hivemesh job profile edit setup "COMMAND"'
)


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``profile``."""
    inner = parser.add_subparsers(required=True)
    inner.add_parser("status").set_defaults(act=_status)
    detect = inner.add_parser("detect")
    detect.add_argument("-d", "--detach", action="store_true", help="do not wait for the result")
    detect.set_defaults(act=_detect)
    inner.add_parser("show").set_defaults(act=_show)
    inner.add_parser("use").set_defaults(act=_use)
    inner.add_parser("reject").set_defaults(act=_reject)
    edit = inner.add_parser("edit")
    edit.add_argument(
        "key",
        metavar="KEY",
        help="check, setup, test_one, test_passed, affected, source, protected, hub, generated, deliver or env",
    )
    edit.add_argument(
        "value",
        metavar="VALUE",
        help='a command, patterns with commas, NAME=VALUE for env, or auto or none for setup; "" removes it',
    )
    edit.add_argument("--anyway", action="store_true", help="store a command without running it")
    edit.set_defaults(act=_edit)


def call_profile(console: Console, word: str, **args: object) -> Any:
    """Call an operation on the profile of the current folder, or of ``cwd``."""
    return console.call(
        f"job.profile.{word}", {"cwd": current_folder(), **args}, timeout_s=None, on_event=console.show_event
    )


def status_text(found: _Found) -> str:
    """Describe the state of a profile in one line."""
    facts = [f"copied from {found['copied_from']}"] if found["copied_from"] else []
    if found["verified_at"] and found["state"] != "detecting":
        facts.append(f"verified {time_ago(found['verified_at'])} ago")
    return shown(f"{', '.join([found['state'], *facts])}: {found['why']}")


def proof_text(checked: _Found | None) -> str:
    """Say where a command passed."""
    if checked is None:
        return "not run"
    places = (("passed on", checked["on"]), ("failed on", checked["failed_on"]), ("not run on", checked["not_run_on"]))
    took = f" ({checked['seconds']:.1f} s)" if checked["seconds"] else ""
    return "; ".join(f"{words} {', '.join(names)}" for words, names in places if names) + took


def print_tail(console: Console, checked: _Found, indent: int, count: int = TAIL_LINES) -> None:
    """Print the end of a command's output, and what the machine lacked."""
    for line in [line for line in checked["tail"].splitlines() if line.strip()][-count:]:
        console.line(f"{' ' * indent}| {shown(line.expandtabs(4))}")
    if checked["diagnosis"]:
        console.text(f"{' ' * indent}{shown(checked['diagnosis'])}", indent=indent)


def _print_keys(console: Console, found: _Found, *, is_review: bool) -> None:
    rows = [row for row in found["keys"] if row["changed"] or not is_review]
    for row in rows if found["in_use"] or any(row["value"] != row["default"] for row in rows) else ():
        console.text(f"{row['key']:<13}{shown(value_text(row['value'])) or '-'}", indent=13)
        if row["changed"] and row["used"] != row["default"]:
            console.text(f"{'':<13}in use: {shown(value_text(row['used']))}", indent=15)
        if row["value"] and row["key"] in ("check", "test_one", "affected"):
            origin = f"; from {found['source']}" if row["key"] == "check" and found["source"] else ""
            console.text(f"{'':<15}{shown(proof_text(row['checked']) + origin)}", indent=15)
        for command in found["installs"] if row["key"] == "setup" else ():
            console.text(f"{'':<15}now: {shown(command)}", indent=15)
        if row["checked"] and row["checked"]["failed_on"]:
            print_tail(console, row["checked"], 15)
        elif row["checked"] and row["checked"]["diagnosis"]:
            console.text(f"{'':<15}{shown(row['checked']['diagnosis'])}", indent=15)
    for one in found["left_out"]:
        console.text(f"left out     {shown(one['command'])}: {shown(one['why'])}", indent=13)
    for command in found["unproved"]:
        console.text(f"would run    {shown(command)}", indent=13)
    for one in found["tried"] if found["state"] not in ("ready", "detecting") or console.verbose else ():
        console.text(f"tried        {shown(one['command'])}", indent=13)
        print_tail(console, one["checked"], 15, TAIL_LINES if one is found["tried"][0] else 3)


def _print(console: Console, found: _Found, *, keys: str = "") -> int:
    if console.as_json:
        console.json(found)
        return 0
    console.text(status_text(found))
    if keys:
        _print_keys(console, found, is_review=keys == "changed" and found["state"] == "proposed")
    console.flush()
    if found["state"] == "none" and any(one["checked"].get("setup_failed") for one in found["tried"]):
        console.note(_AFTER_SETUP)
    elif found["state"] in _NEXT:
        console.note(_NEXT[found["state"]])
    return 0


def _status(arguments: argparse.Namespace, console: Console) -> int:
    return _print(console, call_profile(console, "show"))


def _show(arguments: argparse.Namespace, console: Console) -> int:
    return _print(console, call_profile(console, "show"), keys="all")


def _detect(arguments: argparse.Namespace, console: Console) -> int:
    return _print(
        console, call_profile(console, "detect", detach=arguments.detach), keys="" if arguments.detach else "changed"
    )


def confirm_unproved(console: Console, found: _Found) -> bool:
    """Show the commands that no sandbox can try, and ask for them."""
    _print_keys(console, found, is_review=True)
    console.flush()
    return console.ask("No machine has a sandbox. Run these commands of the repository with your rights?")


def _use(arguments: argparse.Namespace, console: Console) -> int:
    before = call_profile(console, "show")
    if before["unproved"] and console.may_ask() and not confirm_unproved(console, before):
        raise Refused("nothing was run", reason="declined")
    found = call_profile(console, "use", digest=before["digest"])
    _print(console, found, keys="all")
    if found["in_use"] and not before["in_use"] and not console.as_json:
        console.note("jobs that waited for it start now: hivemesh job list")
    return 0 if found["in_use"] else 1


def _reject(arguments: argparse.Namespace, console: Console) -> int:
    return _print(console, call_profile(console, "reject"))


def _edit(arguments: argparse.Namespace, console: Console) -> int:
    if (
        arguments.key in ("check", "setup", "test_one", "single_test", "affected")
        and arguments.value.strip()
        and not arguments.anyway
    ):
        if not console.ask("Run the command on your machines, and store it if it passes?", default=True):
            raise Refused("nothing was stored", reason="declined")
        if not console.as_json:
            console.note("running it in a fresh tree")
    found = call_profile(console, "edit", key=arguments.key, value=arguments.value, anyway=arguments.anyway)
    console.show(found, _print_edited, arguments)
    return 0 if found["stored"] else 1


def _print_edited(console: Console, found: Any, arguments: argparse.Namespace) -> None:
    if found["stored"]:
        value = next(row["used"] for row in found["keys"] if row["key"] == found["key"])
        console.text(
            shown(
                f"{found['key']} = {value_text(value)}"
                + (f"; {proof_text(found['checked'])}" if found["checked"] else "")
            )
        )
        if found["checked"] and found["checked"]["diagnosis"]:
            console.text(shown(found["checked"]["diagnosis"]))
        if not found["checked"] and not arguments.anyway and found["key"] == "test_one" and value:
            console.note("it was not run, because the name of no test is known")
        if found["key"] == "check" and any(row["key"] == "setup" and row["used"] == "auto" for row in found["keys"]):
            console.text("setup = auto: each task first installs the project's dependencies")
        if jobs := ", ".join(job[:12] for job in found["jobs"]):
            console.text(f"these unfinished jobs take it from their next task on: {jobs}")
        if found["state"] == "detecting":
            console.flush()
            console.note(f"a detection is running in the background ({shown(found['why'])}): hivemesh job profile show")
    else:
        print_tail(console, found["checked"], 0)
        console.flush()
        console.warn(
            "nothing was stored: the command "
            f"{shown(proof_text(found['checked']).replace('not run', 'was not run'))}; "
            "to store it anyway, add --anyway"
        )
