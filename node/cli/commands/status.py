"""``status``: shows the running node."""

from __future__ import annotations

import os

from mesh.base.errors import NotRunning
from node.base import replies
from node.cli.console import age, counted, shown, size

TYPE_CHECKING = False
if TYPE_CHECKING:
    import argparse
    from typing import Any

    from node.cli.console import Console

STATUS_S = 10.0
"""Longest wait for the node's answer; `status` then reports that the node hangs."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``status``, which has no arguments."""
    parser.set_defaults(act=_status)


def _because(reason: object) -> str:
    return f": {shown(reason)}" if reason else ""


def usage_line(figures: Any) -> str:
    """Describe the disk space of one machine."""
    budget = f"a budget of {size(figures['budget_bytes'])}B"
    if figures["limit_bytes"] < figures["budget_bytes"]:
        budget = f"the {size(figures['limit_bytes'])}B that the disk has room for"
    return f"{size(figures['used_bytes'])}B of {budget}; {size(figures['free_bytes'])}B free"


def _restarting_process(console: Console) -> int | None:
    """Look for the note of a restart first, since the code that reads it is slow to load."""
    if not os.path.exists(os.path.join(console.home.data_dir, "run", "inherited")):
        return None
    from node.machines.update.restart import restarting_process

    return restarting_process(console.home)


def _status(arguments: argparse.Namespace, console: Console) -> int:
    try:
        found = console.call(replies.STATUS, timeout_s=STATUS_S)
    except NotRunning as error:
        from node.base.home.last_run import read_last_run

        if (pid := _restarting_process(console)) is not None:
            raise NotRunning(
                f"the node (pid {pid}) is restarting after an update or its rollback", hint="try again in some seconds"
            ) from None
        if (last := read_last_run(console.home)) is None:
            raise
        raise NotRunning(f"{error.message}; {last}", hint=error.hint) from None
    return console.show(found, _print_status)


def _print_status(console: Console, found: Any) -> None:
    def row(head: str, text: str) -> None:
        console.text(f"  {head:<10}{text}", indent=12)

    node, mesh = found["node"], found["mesh"]
    console.line(f"{shown(node['name'])}  {shown(node['fingerprint'])}")
    row("owner", shown(node["owner"]))
    row(
        "version",
        f"{shown(node['version'])}{'+' + shown(node['build'][:8]) if node.get('build') else ''}, "
        f"up {age(node['uptime_s'])}",
    )
    if (update := found.get("update")) and update["state"] in ("started", "updated"):
        row("update", shown("{state} by {by} at {at}, from {from} to {to}".format_map(update)))
    row(
        "mesh",
        f"{shown(mesh['id'])}, {counted(mesh['members'], 'machine')}, this one is {shown(', '.join(mesh['roles']))}",
    )
    row("listens", shown(", ".join(found["listen"])) or "nowhere")
    if mapping := found.get("port_mapping"):
        text = mapping["reason"] or "forwards {address} ({protocol})".format_map(mapping)
        row("router", shown(text))
    row("api", shown(found["api"] or "off"))
    discovery = found["discovery"]
    row(
        "discovery",
        f"{'on' if discovery['on'] else 'off'}{shown(': ' + discovery['reason'] if discovery['reason'] else '')}",
    )
    row("runs", f"{shown(found['runs'])}, sandbox {shown(found['sandbox'])}{_because(found.get('sandbox_reason'))}")
    if disk := found.get("disk"):
        row("disk", usage_line(disk))
    if found.get("sleep_reason"):
        row("sleep", f"may interrupt tasks: {shown(found['sleep_reason'])}")
    for link in found["links"]:
        how = f"via {shown(link['via'])}" if link["via"] else shown(link["kind"])
        if link.get("ssh"):
            how = "through ssh"
        rtt = f", {link['rtt_ms']:.0f} ms" if link["rtt_ms"] is not None else ""
        row("link", f"{shown(link['name'])} {how}{rtt}")
    console.warn_each(found["warnings"])
