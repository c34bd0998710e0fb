"""``hivemesh`` without a command: the full screen for a person, and a list for scripts and agents."""

from __future__ import annotations

from mesh.base.errors import NotRunning
from node.base.operations.caller import agents_behind_me
from node.cli.commands.fleet.command import show_fleet
from node.cli.commands.fleet.report import show_on_return
from node.cli.console import Console
from node.cli.tui.command import has_full_screen, run_tui


def without_command(console: Console) -> int:
    """On a person's terminal, set a new machine up and open the full screen; elsewhere change nothing."""
    if not has_full_screen(console) or agents_behind_me():
        return _print_fleet(console)
    from node.cli.commands.self.service import start_node

    problems = ""
    is_new = not console.home.identity_dir.exists()
    if is_new:
        from node.cli.commands.init.first_start import offer_setup

        problems = offer_setup(console)
    start_node(console, names_service=not is_new)  # The setup has dealt with that.
    return run_tui(console, looks_nearby=True, greeting=problems)


def _print_fleet(console: Console) -> int:
    """Show the fleet, or how to start if no node runs."""
    try:
        show_on_return(console)
        code = show_fleet(console, {})
        if console.on_terminal:
            console.flush()
            console.note("all of it live on one screen: hivemesh fleet tui")
        return code
    except NotRunning:
        pass
    start = {
        "hivemesh up -d": "start this machine's node",
        "hivemesh invite": "then invite another machine; there: hivemesh join -",
        "hivemesh --help": "list all commands",
    }
    commands = [console.advice(f"{command} ").rstrip() for command in start]
    width = max(map(len, commands))
    lines = [f"{command:<{width}}  {about}" for command, about in zip(commands, start.values(), strict=True)]
    if console.as_json:
        console.json({"start_here": lines})
        return 0
    for line in lines:
        console.line(line)
    return 0
