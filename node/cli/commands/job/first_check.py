"""The question "Test with X?", with which ``job start`` gets a repository's first profile in place."""

from __future__ import annotations

from typing import Any

from node.cli.commands.job.profile import call_profile, confirm_unproved, print_tail, proof_text
from node.cli.console import Console, shown

TAIL_LINES = 5
"""Lines of a failed command's output that are printed, the last."""


def offer_last_passed(console: Console, folder: str) -> None:
    """Before a first job, propose the test command that last passed in this clone, and store it if it can run.

    If it fails, the job asks about that as about any check that fails at its start.
    """
    profile = call_profile(console, "show", cwd=folder)
    command = profile.get("last_passed")
    if profile["state"] != "none" or not command:
        return
    if not console.ask(f"Test with {shown(command)}?", default=True):
        return
    profile = call_profile(console, "edit", cwd=folder, key="check", value=command, complete=True)
    if profile["stored"]:
        console.note(shown(proof_text(profile["checked"])))
        return
    print_tail(console, profile["checked"], 0, TAIL_LINES)
    console.flush()
    console.note("it cannot run in a fresh copy, so the job looks for another test command")


def offer_proposal(console: Console, folder: str) -> bool:
    """Ask about the profile that was detected; return True if the job can go on."""
    profile = call_profile(console, "show", cwd=folder)
    if profile["state"] != "proposed":
        return False
    is_agreed = confirm_unproved(console, profile) if profile["unproved"] else _confirm_proved(console, profile)
    if is_agreed:
        call_profile(console, "use", cwd=folder, digest=profile["digest"], detach=True)
    return is_agreed


def _confirm_proved(console: Console, profile: Any) -> bool:
    """Show each command that the yes covers, since they come from the repository."""
    rows = {row["key"]: row for row in profile["keys"]}
    setup = rows["setup"]["value"]
    installs = profile["installs"] or ([] if setup in ("", "none", "auto") else [setup])
    if installs:
        console.warn(f"Install with: {shown(' && '.join(installs))}", quotes=True)
    for key, label in (("test_one", "One test with"), ("affected", "Affected tests with")):
        if rows[key]["value"]:
            console.warn(f"{label}: {shown(rows[key]['value'])}", quotes=True)
    if profile["left_out"]:
        console.warn("This leaves out a part of the project's checks: hivemesh job profile show")
    check = rows["check"]
    return console.ask(shown(f"Test with {check['value']}, which {proof_text(check['checked'])}?"), default=True)
