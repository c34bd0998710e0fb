"""``down``: stops this machine's node."""

from __future__ import annotations

import argparse
from typing import Any

from mesh.base.errors import NotRunning, Refused
from node.base.operations.caller import refuse_agents_here
from node.base.system.launchd import LaunchDaemon
from node.cli.commands.self.service import find_service
from node.cli.commands.terminal.rename_kill_remove import confirm_terminals
from node.cli.console import Console, shown
from node.cli.shared.node.daemonize import stop_node


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``down``."""
    parser.add_argument("--terminals", action="store_true", help="end this machine's terminals too")
    parser.set_defaults(act=_down)


def _end_terminals(console: Console) -> None:
    if not confirm_terminals(console, "End them?"):
        raise Refused(
            "nothing was stopped, because terminals run here",
            reason="needs_yes",
            hint="to end them, answer y or add --yes",
        )
    console.call("terminal.close_all")


def _end_left_tasks(console: Console) -> bool:
    """End what still runs in a home whose node cannot start; returns whether there was anything. It needs no list of
    tasks.
    """
    from node.base.home.preflight import stopping_file
    from node.machines.upkeep.purge import end_running_tasks, running_tasks

    if not (count := len(running_tasks(console.home))) or not stopping_file(console.home):
        return False
    refuse_agents_here("down --terminals", console.home, creates=False)
    if not (console.yes or console.may_ask()):
        raise NotRunning("no node runs, but terminals or tasks do", hint="to end them, add --yes")
    console.confirm(
        f"No node runs. Terminals and tasks that still do: {count}. End them? Their files stay.",
        "nothing was ended",
        reason="needs_yes",
    )
    end_running_tasks(console.home)
    return True


def _down(arguments: argparse.Namespace, console: Console) -> int:
    def tell(reply: Any) -> None:
        if keys := reply.get("overridden"):
            console.note(shown(f"given for this run only: {', '.join(keys)}; repeat those options with the next up"))
        if count := reply.get("jobs"):
            console.note(
                f"unfinished jobs: {count}; their running tasks continue, and nothing new starts before hivemesh up"
            )

    pid = None
    if not (arguments.terminals and not console.has_node() and _end_left_tasks(console)):
        try:
            if arguments.terminals:
                _end_terminals(console)
            pid = stop_node(console.home, tell)
        except NotRunning as error:
            raise NotRunning(f"nothing to stop: {error.message}") from None
    if console.as_json:
        console.json({"stopped": True, "pid": pid})
    else:
        console.line("stopped")
        if (service := find_service(console.home, console.environ)).file.exists():
            console.note(
                f"the node starts again at the next {'boot' if isinstance(service, LaunchDaemon) else 'login'}; "
                "to change that: hivemesh self service remove"
            )
    return 0
