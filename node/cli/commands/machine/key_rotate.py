"""``machine key rotate|approve``: replace a machine's key, and approve the new key on an admin machine."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from functools import partial
from typing import Any

from mesh.base.errors import Usage
from mesh.base.quantities import parse_duration_s
from node.base import replies
from node.cli.client import ANSWER_S
from node.cli.console import Console, shown

TIMEOUT_S_MAX = 3600
"""Largest `machine key rotate --timeout`; more is a usage error."""


def declare_rotate(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``machine key rotate``."""
    parser.add_argument("--timeout", metavar="10m", default="10m", help="how long to wait for the approval, at most 1h")
    parser.set_defaults(act=_rotate)


def declare_approve(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``machine key approve``."""
    parser.add_argument("node", metavar="MACHINE", help="name or fingerprint of the machine with the new key")
    parser.add_argument(
        "--key",
        metavar="FINGERPRINT",
        default="",
        help="which new key, if there are several: the start of its fingerprint",
    )
    parser.set_defaults(act=_approve)


def _rotate(arguments: argparse.Namespace, console: Console) -> int:
    timeout_s = parse_duration_s(arguments.timeout)
    if timeout_s > TIMEOUT_S_MAX:
        raise Usage("--timeout is at most 1h", hint="hivemesh machine key rotate --timeout 10m")
    plan = console.call(replies.MACHINE_KEY_ROTATE_PLAN)
    if not console.as_json:
        console.note(f"the present key of {shown(plan['name'])}: {shown(plan['fingerprint'])}")
        if plan["waiting"]:
            console.note("an earlier rotation was not finished; this continues it with the same new key")
    console.confirm(
        f"Replace the key of {shown(plan['name'])}? Its name, roles and grants stay.",
        "the key was not replaced",
        reason="needs_yes",
        hint="to confirm, answer y or add --yes",
    )

    show = partial(_show_event, console)
    try:
        found: Any = console.call(
            "machine.key.rotate", {"timeout_s": timeout_s}, timeout_s=timeout_s + ANSWER_S, on_event=show
        )
    except KeyboardInterrupt:
        console.note(
            "stopped; `hivemesh status` shows which key is in use. The new key can still be approved. To continue: "
            "hivemesh machine key rotate"
        )
        return 130
    return console.show(found, _print_rotated)


def _print_rotated(console: Console, found: Any) -> None:
    console.line(f"{shown(found['name'])} now has the key {shown(found['fingerprint'])}")
    console.note(
        "the old key is no longer valid. Links reconnect by themselves; open invites of this machine have ended"
    )


def _show_event(console: Console, event: Mapping[str, object]) -> None:
    """Print what the rotation waits for."""
    if event.get("kind") == "let_in":
        console.note(
            f"approved by {shown(event.get('by'))}"
            + ("; waiting until another machine knows the new key" if event.get("asks") else "")
        )
    elif event.get("kind") == "asked":
        console.note(f"the new key: {shown(event.get('fingerprint'))}")
        name = shown(event.get("name"))
        if event.get("let_in_by") == "root":
            console.note(
                f"approve it with the root key: hivemesh machine key root sign rotation {name} --out FILE; "
                "hivemesh machine key root apply FILE"
            )
        else:
            console.note(
                "waiting for the approval. Compare the new key on an admin machine, there: "
                f"hivemesh machine key approve {name}"
            )


def _approve(arguments: argparse.Namespace, console: Console) -> int:
    args: dict[str, object] = {"node": arguments.node, "key": arguments.key}
    plan: Any = console.call("machine.key.approve.plan", args)
    if not console.as_json:
        console.note(f"{shown(plan['name'])} of {shown(plan['owner'])} requests to replace its key")
        console.note(f"  present  {shown(plan['old_fingerprint'])}")
        console.note(f"  new      {shown(plan['fingerprint'])}")
        console.note(
            "a thief of the present key can request this too: compare the new key with the one that the machine shows"
        )
    console.confirm(
        f"Approve the new key of {shown(plan['name'])}?",
        "the new key was not approved",
        reason="needs_yes",
        hint="to confirm, answer y or add --yes",
    )
    return console.show(console.call("machine.key.approve", {**args, "key": plan["fingerprint"]}), _print_approved)


def _print_approved(console: Console, found: Any) -> None:
    console.line(f"approved the new key of {shown(found['name'])}")
    console.note(f"if {shown(found['name'])} no longer waits for the approval, run there: hivemesh machine key rotate")
