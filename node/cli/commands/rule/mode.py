"""``rule mode off|advise|auto|reset|show``: the mode of the gate's learned part, also while the node is down."""

from __future__ import annotations

import argparse
from typing import Any

from mesh.base.names import typed_project
from node.base.config.settings import set_setting
from node.base.operations.caller import agents_behind_me, read_makers, refuse_agents_here
from node.cli.commands.rule.suggest import mention_new
from node.cli.console import Console, counted, shown

MODES = {
    "off": "lessons are not used at prompts",
    "advise": "you see advice at prompts, and answer them yourself",
    "auto": "lines that you accepted here answer prompts",
}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``rule mode``."""
    inner = parser.add_subparsers(required=True)
    for name in ("show", *MODES, "reset"):
        one = inner.add_parser(name)
        one.add_argument("--project", metavar="P", required=name == "reset", help="only for this project")
        one.set_defaults(act=show_status if name == "show" else _set, mode=name if name in MODES else None)


def show_status(arguments: argparse.Namespace, console: Console) -> int:
    """Print the mode."""
    project = "" if arguments.project is None else typed_project(arguments.project)
    if console.has_node():
        return _print(console, console.call("rule.mode.show", {"project": arguments.project}))
    from node.learning.gate.accepted_lines import Lines

    found = Lines(console.home.gate_dir).status(project, console.read_settings().gate_mode)
    return _print(console, found if agents_behind_me() <= read_makers(console.home) else found | {"projects": {}})


def _set(arguments: argparse.Namespace, console: Console) -> int:
    project = "" if arguments.project is None else typed_project(arguments.project)
    if console.has_node():
        return _print(console, console.call("rule.mode", {"mode": arguments.mode, "project": arguments.project}))
    from node.cli.shared.node.offline_change import open_change
    from node.learning.gate.accepted_lines import Lines

    refuse_agents_here("a change of the gate's mode", console.home)
    with open_change(console):
        if not project:
            set_setting(console.home, "gate.mode", arguments.mode)
        lines = Lines(console.home.gate_dir)
        lines.write(lines.state.with_mode(project, arguments.mode) if project else lines.state)
    return show_status(arguments, console)


def _print(console: Console, found: Any) -> int:
    console.warn_each(found["warnings"])
    if console.as_json:
        console.json(found)
        return 0
    console.text(found["mode"] + f" in {found['project']}" * bool(found["project"]) + f": {MODES[found['mode']]}")
    for name, mode in {} if found["project"] else found["projects"].items():
        console.text(f"{mode} in {shown(name)}")
    if found["lines"] is None:
        console.note("the node is down, so only rules and the danger table hold: hivemesh up -d")
        return 0
    console.text(
        f"{counted(found['lines'], 'line')} accepted, {found['proposed']} proposed; "
        "rules and the danger table always hold"
    )
    if found["model"]:
        console.text(shown(found["model"]))
    console.flush()
    mention_new(console)
    if found["proposed"]:
        console.note("to see the proposals: hivemesh inbox")
    if found["mode"] == "auto" and not found["lines"]:
        console.note("to let reads, searches and test runs pass: hivemesh rule suggest --starter")
    return 0
